import {
  decodeJson,
  Flag,
  HEADER_BYTES,
  isReadableMeta,
  MAX_DELAY,
  MAX_META,
  OFFSET,
  paramsKey,
  payload,
  readU32,
  readU53,
  TrunklineError,
  Type,
  writeHeader,
} from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import { shortened } from '../params/rule.js';
import type { Peer } from '../peers/peer.js';
import { declarationOf } from '../routing/service.js';
import type { Registry } from '../streams/registry.js';
import type { Service } from '../streams/services.js';
import { PushTarget } from './push-target.js';
import { MAX_POST, type PushedEvent, type Pushes, type Receipt } from './pushes.js';
import { WaitingPushes } from './waiting-pushes.js';

/** The refusals that count as invalid requests. The audit log and the limits count the others. */
const INVALID: ReadonlySet<string> = new Set([
  'UNKNOWN_SERVICE',
  'REQUEST_INVALID',
  'OPTION_INVALID',
  'PARAMS_INVALID',
  'META_INVALID',
  'BODY_INVALID',
  'MESSAGE_TOO_LARGE',
]);

/** The header fields of a PUSH, which its answer repeats. */
interface PushId {
  readonly code: number;
  readonly line: number;
  readonly sequence: number;
}

/** Handles PUSH, with which a session sends an event to a pushed service (PROTOCOL.md §47). */
export class PushMessages {
  readonly waiting: WaitingPushes;
  private readonly latest = new WeakMap<Peer, PushId>();

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
    private readonly pushes: Pushes,
    private readonly isQueue: (code: number) => boolean,
  ) {
    this.waiting = new WaitingPushes(core, pushes);
  }

  receive(peer: Peer, batch: Uint8Array, at: number): void {
    const code = readU32(batch, at + OFFSET.code);
    const id = { code, line: readU32(batch, at + OFFSET.line), sequence: readU53(batch, at + OFFSET.sequence) };
    const latest = this.latest.get(peer);
    // A session that has been sent BYE would get no answer, and a duplicated batch must not repeat an event.
    if (peer.session.state !== 'open' || (latest?.line === id.line && latest.sequence >= id.sequence)) return;
    this.latest.set(peer, id);
    const answer = (outcome: Receipt | TrunklineError) => this.answer(peer, id, outcome);
    try {
      this.admit(peer, code);
      const fields = peer.session.decode(payload.push, batch, at);
      if (fields === undefined) throw new TrunklineError('REQUEST_INVALID', 'the push cannot be decoded');
      const deadline = this.pushes.deadlineOf(Math.min(MAX_DELAY, fields.timeoutMs));
      this.waiting.deliver(peer, { code, event: this.eventOf(peer, code, fields), deadline, answer });
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      answer(error);
    }
  }

  /** @throws TrunklineError if the session may not push to the code at present. */
  private admit(peer: Peer, code: number): void {
    if (this.core.stopping) throw new TrunklineError('SHUTTING_DOWN', undefined, { retryable: true });
    if (peer.revocation !== undefined)
      throw new TrunklineError('UNAUTHENTICATED', peer.revocation.reason, { retryable: true });
    const refused = peer.countRequest();
    if (refused !== undefined) throw refused;
    const { role } = peer.principal;
    const remedy = () => `${code} is a queue: use publish() instead of push()`;
    if (!role.allows('provide', code)) {
      this.core.audit.note(peer.subject, 'provide', `${code}`, 'FORBIDDEN');
      // Only a role that may use the queue learns that there is one.
      const hint = role.allows('publish', code) && this.isQueue(code) ? `, and ${remedy()}` : '';
      throw role.refusal(`lacks the permission "provide" for ${code}${hint}`);
    }
    if (this.isQueue(code)) throw new TrunklineError('OPTION_INVALID', remedy());
  }

  /** @throws TrunklineError if the event is invalid or forbidden. */
  private eventOf(peer: Peer, code: number, fields: payload.Push): PushedEvent {
    const { meta, body, json } = fields;
    const target = new PushTarget(this.registry, peer, code);
    checkDeclared(target.service, fields.declared);
    const params = target.streamParams(paramsKey(fields.params));
    target.authorize(params);
    if (body.length > MAX_POST)
      throw new TrunklineError('MESSAGE_TOO_LARGE', `the body is ${body.length} bytes, but the limit is ${MAX_POST}`);
    if (json && decodeJson(body) === undefined) throw new TrunklineError('BODY_INVALID', 'the body is empty, not JSON');
    if (meta.length > MAX_META || !isReadableMeta(meta, 0, meta.length))
      throw new TrunklineError('META_INVALID', 'the meta cannot be decoded');
    const message = this.core.allocate(HEADER_BYTES + meta.length + body.length);
    const header = { type: Type.RESPONSE, code, flags: json ? Flag.JSON : 0, metaLength: meta.length };
    writeHeader(message, 0, message.length, header);
    message.set(meta, HEADER_BYTES);
    message.set(body, HEADER_BYTES + meta.length);
    return target.event(params, message, fields.bodyId);
  }

  private answer({ session }: Peer, { code, line, sequence }: PushId, outcome: Receipt | TrunklineError): void {
    const isRefused = outcome instanceof TrunklineError;
    if (isRefused && INVALID.has(outcome.code)) this.core.failures.note('request', outcome.code, code);
    else if (isRefused && outcome.code === 'TIMEOUT') this.core.failures.note('timeout', outcome.message, code);
    const fields = isRefused
      ? { code: outcome.code, message: outcome.message, retryable: outcome.retryable }
      : { sequence: outcome.sequence, subscribed: outcome.hasSubscribers };
    session.send({ type: Type.PUSHED, code, line, sequence }, payload.pushed.encode(fields));
  }
}

/** @throws TrunklineError REQUEST_INVALID if the sender takes the service for another kind. */
function checkDeclared({ definition }: Service, declared: string): void {
  const own = declarationOf(definition);
  // A sender need not know who may read its events.
  if (declared === '' || declared === own || declared === declarationOf(definition, 0)) return;
  throw new TrunklineError(
    'REQUEST_INVALID',
    `the sender declares service ${definition.name} as ${JSON.stringify(shortened(declared))}, but the dispatcher has it as "${own}": give both the same contract`,
  );
}
