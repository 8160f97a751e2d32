// Decides whether a request starts a command, joins one, or gets a kept outcome (PROTOCOL.md §43).
import { decodeParams, keyBytes, payload, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { addUser } from '../../params/per-user.js';
import type { Peer, Refusal } from '../../peers/peer.js';
import { parseProviderName } from '../../routing/relay-name.js';
import { CommandState } from '../kinds/state.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';
import {
  type Attempt,
  Command,
  isUnaccounted,
  isUnknown,
  mayRerun,
  NO_RECORD,
  OTHER_PARAMS,
  STOPPING,
  unknownOutcome,
} from './command.js';
import { KeptOutcomes } from './kept-outcomes.js';
import { hashOfKey, KeyIndex, type OutcomeKey } from './key-index.js';
import type { Outcome } from './outcome-list.js';
import { Receipts, scopeOf } from './receipts.js';

const NO_RELAYS = 'relays do not forward commands, so connect to the dispatcher of its providers';

/** @throws TrunklineError OPTION_INVALID unless the request is a command exactly if the service serves commands. */
export function checkKind(peer: Peer, { definition: { kind, name, providers } }: Service, isCommand: boolean): void {
  if (isCommand === (kind === 'command')) return;
  const isRelayed = providers !== 'dynamic' && providers.some((provider) => parseProviderName(provider).isRelay);
  const text = isCommand
    ? `does not serve commands: ${isRelayed ? NO_RELAYS : 'set "serves": "commands", or use request()'}`
    : `serves commands: ${peer.isDownstream ? NO_RELAYS : 'use command(), "trunkline command" or an HTTP POST'}`;
  throw new TrunklineError('OPTION_INVALID', `service ${name} ${text}`);
}

/** Adds a resend, or another attempt with the same key, to a command or outcome. */
function share(known: Command | Outcome, attempt: Attempt): Command | Outcome {
  const { receipt, request } = attempt;
  const first = known instanceof Command ? known.attempt : known;
  if (receipt !== undefined && receipt === first.receipt && request === first.request) return known;
  if (known instanceof Command) known.join(attempt);
  else receipt?.share(request);
  return known;
}

/** Whether params differ only in the defaults of the current schema. */
function completesTo({ paramsSchema, definition }: Service, given: string, completed: string): boolean {
  try {
    if (!definition.perUser) return paramsSchema?.normalize(given) === completed;
    const { user } = decodeParams(keyBytes(completed)) as { user: string };
    return addUser(paramsSchema, given, user) === completed;
  } catch (error) {
    if (error instanceof TrunklineError) return false;
    throw error;
  }
}

/**
 * Whether a repeated key has the params of its first command.
 * @param completed The repetition's params with their defaults.
 */
export const hasSameParams = (service: Service, first: string, sent: string, completed: string): boolean =>
  first === sent || completesTo(service, first, completed);

/** Extends keys to all nodes of a cluster. */
export interface ClusterKeys {
  /** Holds a new command if its key must be claimed, or if an earlier command is held. */
  arrived(command: Command): void;
  /** Called when a held command has waited for `maxWait`. */
  timedOut(command: Command): void;
  /** @param outcome Undefined if the command has not started. */
  closed(command: Command, outcome: Outcome | undefined): void;
}

/** The commands of all services. A reload can move a code to another service, and its keys must still be found. */
export class Commands {
  readonly receipts: Receipts;
  readonly outcomes: KeptOutcomes;
  /** The commands that wait or run. */
  readonly open = new KeyIndex<Command>();
  clusterKeys: ClusterKeys | undefined = undefined;

  constructor(private readonly core: Core) {
    this.receipts = new Receipts(core);
    this.outcomes = new KeptOutcomes(core);
  }

  /**
   * Notes the arrival of a command. Returns undefined if it must be ignored, because its client has left the session, and
   * may already have received a retryable error.
   */
  arrived(peer: Peer, code: number, fields: payload.KeyedRequest, waited = 0): Attempt | undefined {
    const { request, origin, execution: key = '', key: params } = fields;
    const { session } = peer;
    const scope = scopeOf(peer);
    const receipt = this.receipts.find(origin ?? session.nonce);
    if (session.state !== 'open' || receipt?.arrived(peer, scope) === false) return undefined;
    if (session.firstUnreadCommand > 0) session.firstUnreadCommand = Math.max(session.firstUnreadCommand, request + 1);
    return {
      id: `${code}${scope}${key}`,
      hash: hashOfKey(key),
      key,
      isKeyGenerated: fields.generatedKey === true,
      user: peer.principal.name,
      params,
      receipt,
      request,
      isResend: origin !== undefined,
      isRepeat: fields.repeat === true,
      waited,
    };
  }

  findOpen(key: OutcomeKey): Command | undefined {
    const command = this.open.get(this.open.slotOf(key));
    return command?.attempt.id === key.id ? command : undefined;
  }

  /** Whether any user's command may have the key, for a request that is refused before its user is known. */
  mayHaveKey(key: string): boolean {
    const hash = hashOfKey(key);
    return this.open.hasHash(hash) || this.outcomes.hasHash(hash);
  }

  private find(attempt: Attempt): Command | Outcome | undefined {
    return this.findOpen(attempt) ?? this.outcomes.find(attempt);
  }

  /**
   * Returns the command or outcome that has the attempt's key, or undefined if the attempt opens a command.
   * @throws TrunklineError to refuse the request.
   */
  admit(service: Service, attempt: Attempt, params: string): Command | Outcome | undefined {
    const { key } = attempt;
    if (key === '' || key.length > payload.MAX_EXECUTION)
      throw new TrunklineError(
        'REQUEST_INVALID',
        `the key of a command must have 1 to ${payload.MAX_EXECUTION} characters`,
      );
    const known = this.find(attempt);
    if (known !== undefined) {
      const first = (known instanceof Command ? known.attempt : known).params;
      if (!hasSameParams(service, first, attempt.params, params))
        throw new TrunklineError(OTHER_PARAMS.code, OTHER_PARAMS.message);
      if (known instanceof Command || !isUnknown(known) || !mayRerun(service, attempt)) return share(known, attempt);
    }
    if (isUnaccounted(attempt))
      throw new TrunklineError(
        'OUTCOME_UNKNOWN',
        'the connection was lost, and the dispatcher that is now connected has no record of it',
      );
    // In a cluster, a repeat that cannot start still looks for its outcome at the other nodes.
    const mayBeElsewhere = this.clusterKeys !== undefined && !attempt.isKeyGenerated;
    if (attempt.isRepeat && !service.definition.idempotent && !mayBeElsewhere)
      throw new TrunklineError('OUTCOME_UNKNOWN', NO_RECORD);
    // Like a call, a command can still begin while a node waits for its jobs.
    const isStopping = service.owner.placement === undefined ? this.core.isDraining : this.core.stopping;
    if (isStopping) throw new TrunklineError(STOPPING.code, STOPPING.message, STOPPING);
    return undefined;
  }

  /** Returns the reply to a refused attempt. An ordinary refusal would say that the command has not run. */
  refusalOf(attempt: Attempt, refusal: Refusal): Refusal {
    const isMisuse = !attempt.isResend && refusal.code === 'REQUEST_INVALID';
    const mayHaveRun = attempt.isRepeat || isUnaccounted(attempt) || (!isMisuse && this.find(attempt) !== undefined);
    return mayHaveRun ? unknownOutcome(refusal.message) : refusal;
  }

  /** Makes a new stream, which has its first caller, a command. */
  begin(stream: Stream, attempt: Attempt): void {
    const command = new Command(stream, attempt);
    stream.stateAs(CommandState).command = command;
    if (stream.service.definition.idempotent && this.outcomes.find(attempt) !== undefined) command.rerun();
    this.open.add(attempt, command);
    this.clusterKeys?.arrived(command);
    command.begin();
  }

  closed(command: Command): void {
    this.open.delete(this.open.slotOf(command.attempt));
    const { verdict } = command;
    if (verdict !== undefined) command.stream.service.totals.commands[verdict]++;
    const outcome = command.close();
    if (outcome !== undefined) this.outcomes.add(command.stream.service, command.attempt, outcome);
    this.clusterKeys?.closed(command, outcome);
  }
}
