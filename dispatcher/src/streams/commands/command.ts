// One command, from its arrival to its outcome (PROTOCOL.md §43).
import { Flag, OFFSET, Timer, type TimerOwner } from '@trunkline/proto/internal';
import { MAX_WAIT } from '../../options/tables/streams.js';
import { type Ending, isSuccess, type UpstreamCommand } from '../../providers/upstream.js';
import { findResult } from '../answers/results.js';
import type { Service } from '../services.js';
import { SHUTDOWN_REASON } from '../status/stream-status.js';
import type { Stream } from '../stream.js';
import { MAX_KEPT_ANSWER } from './kept-outcomes.js';
import type { OutcomeKey } from './key-index.js';
import type { Outcome } from './outcome-list.js';
import type { Receipt } from './receipts.js';
import { replayOutcome, sendResult } from './replay.js';

/** One request for a command, with its resends. The ID consists of the service code, the user and the key. */
export interface Attempt extends OutcomeKey {
  readonly key: string;
  /** Whether the SDK has made up the key, so that no other attempt has it. */
  readonly isKeyGenerated: boolean;
  /** The name of the caller, for admin views. */
  readonly user: string;
  /** The params as sent, because a reload may change their defaults. */
  readonly params: string;
  /** Undefined for an HTTP request, and for a resend whose first session is unknown. */
  readonly receipt: Receipt | undefined;
  readonly request: number;
  readonly isResend: boolean;
  /** Whether the caller has marked it as the repeat of an attempt whose outcome is unknown. */
  readonly isRepeat: boolean;
  /** Time for which the attempt has waited for an authorizer, in ms. */
  readonly waited: number;
}

/** Whether an attempt may have started a run of which nothing is known here. */
export const isUnaccounted = ({ isResend, receipt, request }: Attempt): boolean =>
  isResend && receipt?.accountsFor(request) !== true;

/** Whether an attempt may run a handler although its key has an unknown outcome. That outcome may be a resend's own. */
export const mayRerun = ({ definition }: Service, { isResend }: Attempt): boolean =>
  definition.idempotent === true && !isResend;

export const isUnknown = ({ ending }: Pick<Outcome, 'ending'>): boolean => ending.code === 'OUTCOME_UNKNOWN';

export const NO_RECORD = 'the dispatcher has no record of its key';

export const unknownOutcome = (cause: string): Ending => ({
  code: 'OUTCOME_UNKNOWN',
  message: `the command may have run: ${cause}`,
});

/** The SDKs send such a command again in their next session. */
export const STOPPING: Ending = { code: 'SHUTTING_DOWN', message: SHUTDOWN_REASON, retryable: true };

export const OTHER_PARAMS: Ending = {
  code: 'REQUEST_INVALID',
  message: 'a command with this key and other params has already been accepted',
};

export const NOT_FORWARDED =
  'this node has none, and commands are not forwarded to other nodes, so connect a provider to every node';

/**
 * Maximum number of further attempts that a command tracks. The others count as started at once.
 * @limit Repeated keys of an unfinished command that are tracked for resends | {count} | After a lost connection, an
 * unstarted command can get `OUTCOME_UNKNOWN`.
 */
const MAX_JOINED = 16;

const TOO_LARGE: Ending = {
  code: 'OUTCOME_UNKNOWN',
  message: `the command has completed, but its answer was not kept, because it exceeds ${MAX_KEPT_ANSWER / 1024} KiB`,
};

/**
 * - held: in a cluster, its key or that of an earlier command is being claimed.
 * - following: the key has been claimed for a command at another node, or in an earlier run of this one.
 * - replayed: it has the outcome of that command.
 * - waiting: it may start, but no handler has been called.
 * - started: a provider has been sent the command.
 * - interrupted: the same, and responses after the last one have been lost.
 * - answered: its final response has been delivered.
 * - finished: the handler has ended in another way.
 */
type CommandState = 'held' | 'following' | 'replayed' | 'waiting' | 'started' | 'interrupted' | 'answered' | 'finished';

export class Command implements UpstreamCommand, TimerOwner {
  private state: CommandState = 'waiting';
  /** The last response. */
  private result: Uint8Array | undefined = undefined;
  private ending: Ending | undefined = undefined;
  /** Whether a caller's earlier attempt may have run, which rules out a retryable error. */
  private hasUnaccounted = false;
  /** Whether the command follows an unknown outcome of its key, which only a definite answer of its handler replaces. */
  private isRerun: boolean;
  /** The further attempts, which stay free to start if this command never does. */
  private joined: Attempt[] | undefined = undefined;
  private wait: Timer | undefined = undefined;

  constructor(
    readonly stream: Stream,
    /** The attempt that has opened the stream. */
    readonly attempt: Attempt,
  ) {
    this.isRerun = attempt.isRepeat;
  }

  get key(): string {
    return this.attempt.key;
  }

  /** Whether the command has neither started nor got an outcome. */
  get isWaiting(): boolean {
    return this.state === 'waiting' || this.isHeld;
  }

  /** Whether the command must not be given to a provider yet. */
  get isHeld(): boolean {
    return this.state === 'held' || this.state === 'following';
  }

  /** Whether the command waits, and its authorizer does not currently allow its caller. */
  get awaitsAuthorizer(): boolean {
    const { protection, owner } = this.stream.service;
    return protection !== undefined && this.state === 'waiting' && owner.gates.ofCommand(this.stream)?.isOpen !== true;
  }

  /** False if the command can only look for the outcome of its key. A reload can change that while it waits. */
  get mayStart(): boolean {
    return !this.isRerun || (this.stream.service.definition.idempotent === true && !isUnaccounted(this.attempt));
  }

  get isFollowing(): boolean {
    return this.state === 'following';
  }

  /** Whether the outcome is that of the handler, as opposed to a timeout or a loss. */
  get hasFinished(): boolean {
    return this.state === 'answered' || this.state === 'finished';
  }

  /** How a command that has ended is counted. The repetition of another node's command is not. */
  get verdict(): 'completed' | 'failed' | 'not_started' | 'unknown' | undefined {
    const { ending } = this;
    if (this.state === 'following' || this.state === 'replayed') return undefined;
    if (this.isWaiting) return 'not_started';
    if (ending === undefined || ending.code === 'OUTCOME_UNKNOWN') return 'unknown';
    return isSuccess(ending) ? 'completed' : 'failed';
  }

  private get maxWait(): number {
    return this.stream.service.definition.maxWait ?? MAX_WAIT;
  }

  /** Names the service in errors. Each code of a range can have another provider. */
  private get serviceName(): string {
    const { service, code } = this.stream;
    const { name, from, to } = service.definition;
    return from === to ? name : `${name} (${code})`;
  }

  begin(): void {
    const { stream } = this;
    if (!this.isHeld) this.assign();
    if (!this.isWaiting || stream.isClosed) return;
    this.wait = new Timer(this);
    stream.core.context.timers.start(this.wait, Math.max(0, this.maxWait - this.attempt.waited));
  }

  /** Chooses a provider, but not before the earlier commands that a bulk task is moving. */
  private assign(): void {
    const { stream } = this;
    const { bulkTasks } = stream.core;
    if (bulkTasks.behind) bulkTasks.after(() => stream.assign());
    else stream.assign();
  }

  hold(): void {
    this.state = 'held';
  }

  follow(): void {
    this.state = 'following';
  }

  /** Notes that an earlier command with the key has an unknown outcome. */
  rerun(): void {
    this.isRerun = true;
  }

  /** Lets a held command start. */
  proceed(): void {
    this.state = 'waiting';
    this.assign();
  }

  /** Takes a waiting command out of its provider's queue, until `resume`. */
  withhold(): void {
    const { firstUpstream } = this.stream;
    if (this.state === 'waiting' && firstUpstream !== undefined) this.stream.leaveUpstream(firstUpstream, false);
  }

  resume(): void {
    if (this.state === 'waiting' && !this.stream.served) this.assign();
  }

  /** Ends the command with the outcome of the one that it follows. */
  replay(outcome: Pick<Outcome, 'result' | 'ending'>): void {
    this.state = 'replayed';
    replayOutcome(this.stream, outcome);
  }

  join(attempt: Attempt): void {
    if (attempt.isRepeat || isUnaccounted(attempt)) this.hasUnaccounted = true;
    this.joined ??= [];
    if (this.joined.length < MAX_JOINED) this.joined.push(attempt);
    else attempt.receipt?.share(attempt.request);
  }

  start(): boolean {
    if (this.state !== 'waiting' || !this.mayStart || this.awaitsAuthorizer) return false;
    this.state = 'started';
    this.stopWaiting();
    return true;
  }

  /** Handles the provider's report that it has called no handler. */
  returned(): void {
    const { stream } = this;
    this.state = 'waiting';
    const message = `the command has not run, because the provider has withdrawn service ${this.serviceName}`;
    stream.end({ code: 'NOT_PROVIDED', message, retryable: true });
  }

  onTimer(): void {
    const { stream } = this;
    if (this.isHeld) stream.service.owner.commands.clusterKeys?.timedOut(this);
    // Like a caller that joins a running command, a follower waits for the outcome.
    if (this.isWaiting && !this.isFollowing && !stream.isClosed) stream.end(this.overdue(this.maxWait));
  }

  /** Explains why the command has not started within `waited` ms. */
  overdue(waited: number): Ending {
    const { core, service, upstreams } = this.stream;
    const name = this.serviceName;
    if (this.isFollowing) return unknownOutcome(`the node that has its key has not answered within ${waited} ms`);
    if (core.isDraining) return STOPPING;
    const [upstream] = upstreams;
    const start = `the command has not started within ${waited} ms, and will not run`;
    if (this.isHeld) {
      const message = `${start}: NATS has not stored its key, or that of an earlier command`;
      return { code: 'DISCONNECTED', message, retryable: true };
    }
    if (this.awaitsAuthorizer) {
      const cause = service.owner.gates.ofCommand(this.stream)?.obstacle.message ?? 'its caller has disconnected';
      return { code: 'NOT_PROVIDED', message: `${start}: ${cause}`, retryable: true };
    }
    if (upstream === undefined) {
      const cause = service.owner.placement === undefined ? '' : `: ${NOT_FORWARDED}`;
      return { code: 'NOT_PROVIDED', message: `${start}: no provider for service ${name}${cause}`, retryable: true };
    }
    const cause = upstream.provider.busy ? 'is not responding' : 'is busy with earlier requests';
    return { code: 'LIMIT_EXCEEDED', message: `${start}: the provider of service ${name} ${cause}`, retryable: true };
  }

  /**
   * Notes consecutive responses, and returns true unless they end the command. Callers get only the last response, so
   * that one who joins or returns late has missed nothing.
   */
  holdsBack(buffer: Uint8Array, start: number, end: number): boolean {
    const result = findResult(buffer, start, end);
    if (result === undefined) return true;
    this.state = (result[OFFSET.flags]! & Flag.FINAL) === 0 ? 'started' : 'answered';
    // A final response ends the command while its batch is still valid.
    this.result = this.state === 'answered' ? result : new Uint8Array(result);
    return this.state === 'started';
  }

  responsesLost(): void {
    if (this.state === 'started') this.state = 'interrupted';
  }

  /** Ends the command with the provider's ending. A handler may pass on the retryable error of a call that it has made. */
  finish(ending: Ending): void {
    const { stream, state } = this;
    if (state === 'interrupted' && isSuccess(ending)) {
      stream.end(unknownOutcome('its last response was lost'));
      return;
    }
    if (state === 'started' && isSuccess(ending)) sendResult(stream, this.result);
    if (state === 'started' || state === 'interrupted') this.state = 'finished';
    stream.end(ending.retryable ? { ...ending, retryable: false } : ending);
  }

  /** Returns the ending to report to the callers. */
  ended(ending: Ending): Ending {
    this.ending = ending.code === 'OUTCOME_UNKNOWN' || this.isOutcome(ending) ? ending : unknownOutcome(ending.message);
    return this.ending;
  }

  /** Whether an ending says what has become of the command. */
  private isOutcome(ending: Ending): boolean {
    if (this.state === 'replayed') return true;
    if (this.isWaiting) return !this.hasUnaccounted && !this.isFollowing && !this.isRerun;
    // An exception can follow the commit, and a repeated key lets an idempotent handler find out.
    if (ending.code === 'HANDLER_FAILED' && this.stream.service.definition.idempotent === true) return false;
    // A handler that fails, as when its database is down, has not found out what the earlier run has done.
    return this.hasFinished && (!this.isRerun || isSuccess(ending) || ending.code === 'REFUSED');
  }

  /** Returns the outcome to keep, or undefined if the command has not started here. */
  close(): Outcome | undefined {
    this.stopWaiting();
    if (this.isWaiting || this.state === 'replayed') return undefined;
    for (const each of this.joined ?? []) each.receipt?.share(each.request);
    const { params, receipt, request } = this.attempt;
    const { ending = unknownOutcome('it was cancelled') } = this;
    const result = isSuccess(ending) ? this.result : undefined;
    const fits = (result?.length ?? 0) <= MAX_KEPT_ANSWER;
    return { params, result: fits ? result : undefined, ending: fits ? ending : TOO_LARGE, receipt, request };
  }

  private stopWaiting(): void {
    if (this.wait !== undefined) this.stream.core.context.timers.stop(this.wait);
  }
}

export const OTHER_KIND: Ending = { code: 'OPTION_INVALID', message: 'a reload has changed "serves" of the service' };
