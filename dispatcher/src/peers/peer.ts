import {
  type ErrorCode,
  IdMap,
  OFFSET,
  payload,
  readU32,
  type Session,
  Timer,
  type TimerOwner,
  TrunklineError,
  Type,
} from '@trunkline/proto';
import { ANYBODY, type Principal } from '../access/access.js';
import type { AuditSubject } from '../access/audit.js';
import type { ClientQuota } from '../access/rate-limits.js';
import type { Verb } from '../access/role.js';
import type { Core } from '../core/core.js';
import type { LimitName } from '../core/limits.js';
import type { Provider } from '../providers/provider.js';
import type { Expiry } from './expiry.js';
import type { CreditHold } from './outbox/credit-hold.js';
import { Outbox } from './outbox/outbox.js';
import type { ReaderFlow } from './outbox/reader-flow.js';
import type { Subscriber } from './outbox/recipient.js';
import { SlowSubscribers } from './outbox/slow-subscribers.js';

/** The fields of a REFUSED. */
export interface Refusal {
  readonly code: ErrorCode;
  readonly message: string;
  readonly retryable?: boolean;
  readonly position?: number | undefined;
}

const UNREADABLE: Refusal = {
  code: 'REQUEST_INVALID',
  message: 'the request cannot be decoded: a text in it may have been cut inside of a character',
};

const NOBODY: readonly ClientQuota[] = [];

/** Pause between two looks at what a busy peer holds up, ms. */
const LOOK_AFTER = 1000;

/** A consumer of a queue, as its session sees it. */
export interface QueueReader {
  readonly code: number;
  /** Called when the session has credit again. */
  wake(): void;
  readonly flow: ReaderFlow;
  /** Called when the session cancels the request, or is lost. */
  leave(lost: boolean): void;
}

/** The state of one session beside its transport: its requests, its outbox, and the provider that it is. */
export class Peer implements TimerOwner {
  readonly outbox: Outbox;
  /** Set once the client said that handlers of one of its subscriptions are behind. */
  slow: SlowSubscribers | undefined = undefined;
  /** Subscriptions of live services, by request id. */
  readonly requests = new IdMap<Subscriber>();
  /** Consumers of queues, by request id. */
  readonly consumers = new Map<number, QueueReader>();
  /** Set if the session OFFERed a code or was dialled at a static address. */
  provider: Provider | undefined = undefined;
  /** Responses that the session did not get, over all its subscriptions. */
  lost = 0;
  /** When it last lost any, by the clock. */
  lostAt: number | undefined = undefined;
  /** How many were lost by each running subscription that lost any: few do, so most sessions have no table. */
  private losses: Map<Subscriber, number> | undefined = undefined;
  /**
   * Responses that were counted as lost, and that no GAP told of before the session ended, by code and params. The next session of
   * the process is told of them, and they are not counted again.
   */
  untold: Map<string, number> | undefined = undefined;
  readonly since: number;
  /** Who it is, and what it may do. */
  principal: Principal = ANYBODY;
  /** Set if its token expires. */
  expiry: Expiry | undefined = undefined;
  /** Whose requests its own are counted with: those of its address and of its name. */
  private visitors: readonly ClientQuota[] = NOBODY;
  /** Requests that were refused because of a limit. */
  limited = 0;
  /** The different filters of its subscriptions, each with the number of these. */
  private filters: Map<object, number> | undefined = undefined;
  /** Runs while the session is busy. */
  private busyTimer: Timer | undefined = undefined;

  constructor(
    readonly session: Session,
    /** Identifies the session in views, logs and admin calls. */
    readonly id: number,
    readonly core: Core,
    private readonly currentHold: () => CreditHold | undefined,
  ) {
    this.outbox = new Outbox(session, core, currentHold);
    this.since = Math.floor(core.now());
  }

  /** The session is silent, or heard again. */
  busyChanged(): void {
    const { timers } = this.core.context;
    if (this.session.busy) {
      this.busyTimer ??= new Timer(this);
      timers.start(this.busyTimer, this.session.liveness.othersWait);
    } else if (this.busyTimer !== undefined) timers.stop(this.busyTimer);
  }

  /** One that takes nothing with overflow `block` holds up providers, and has less time than others. */
  onTimer(): void {
    if (this.outbox.heldBytes > 0) this.session.giveUp('the peer is silent, and providers wait for it');
    else this.core.context.timers.start(this.busyTimer!, LOOK_AFTER);
  }

  /** Responses were dropped that a subscriber should have got. */
  lose(subscriber: Subscriber, count: number): void {
    this.lost += count;
    this.lostAt = this.core.roughNow();
    this.core.lostAt = this.lostAt;
    this.losses ??= new Map();
    this.losses.set(subscriber, this.lostBy(subscriber) + count);
  }

  private noteUntold({ code, params, untold }: Subscriber): void {
    if (untold === 0) return;
    this.untold ??= new Map();
    const key = `${code} ${params}`;
    this.untold.set(key, (this.untold.get(key) ?? 0) + untold);
  }

  /** Of `count` responses that a subscriber is told of as lost: how many are counted already. */
  takeUntold({ code, params }: Subscriber, count: number): number {
    const key = `${code} ${params}`;
    const untold = this.untold?.get(key) ?? 0;
    if (untold > 0) this.untold!.delete(key);
    return Math.min(untold, count);
  }

  lostBy(subscriber: Subscriber): number {
    return this.losses?.get(subscriber) ?? 0;
  }

  get name(): string {
    return this.session.peer.name;
  }

  /** The session in the audit log. */
  get subject(): AuditSubject {
    const { id, principal, session } = this;
    return { session: id, name: principal.name, role: principal.role.name, address: session.link.label };
  }

  /**
   * Asks before anybody looks whether there is such a service: who may not use a code does not learn that from the answer.
   * @throws TrunklineError FORBIDDEN
   */
  demand(verb: Verb, code: number): void {
    if (!this.principal.role.allows(verb, code)) throw this.forbidden(verb, code);
  }

  /** Notes what was refused, and says so in the same words for every verb. */
  forbidden(verb: Verb, code: number): TrunklineError {
    this.core.audit.note(this.subject, verb, `${code}`, 'FORBIDDEN');
    return new TrunklineError('FORBIDDEN', `the role "${this.principal.role.name}" may not use ${code}`);
  }

  /** From now on its requests count for its address and its name. */
  countFor(visitors: readonly ClientQuota[]): void {
    for (const visitor of this.visitors) visitor.users--;
    for (const visitor of visitors) visitor.users++;
    this.visitors = visitors;
  }

  /** Counts a request. Returns why it is refused, if there are too many. */
  countRequest(): TrunklineError | undefined {
    const refused = this.core.limits.count('requests', this.visitors, this);
    if (refused !== undefined) this.limited++;
    return refused;
  }

  /** Counts and tells that the session reached a limit, and returns the refusal. */
  exceeded(limit: LimitName, message: string): TrunklineError {
    this.limited++;
    return this.core.limits.exceeded(limit, this.subject, message);
  }

  /** Notes the filter of a new subscription. */
  addFilter(filter: object): void {
    this.filters ??= new Map();
    this.filters.set(filter, (this.filters.get(filter) ?? 0) + 1);
  }

  removeFilter(filter: object): void {
    const left = (this.filters?.get(filter) ?? 0) - 1;
    if (left > 0) this.filters!.set(filter, left);
    else this.filters?.delete(filter);
  }

  /** Whether it may have one with this filter, of at most so many different ones. */
  hasRoomFor(filter: object, max: number): boolean {
    return this.filters === undefined || this.filters.size < max || this.filters.has(filter);
  }

  /** Where a subscriber's messages wait for credit. */
  outboxOf(subscriber: Subscriber): Outbox {
    return this.slow?.get(subscriber)?.outbox ?? this.outbox;
  }

  /** All places where something waits for credit. */
  *outboxes(): Generator<Outbox> {
    yield this.outbox;
    for (const [, { outbox }] of this.slow?.entries() ?? []) yield outbox;
  }

  /** Bytes for which providers wait, as a subscriber with overflow `block` has not taken them. */
  get heldBytes(): number {
    let bytes = 0;
    for (const { heldBytes } of this.outboxes()) bytes += heldBytes;
    return bytes;
  }

  /** Bytes that wait for credit. */
  get waitingBytes(): number {
    return this.outbox.bytes + (this.slow?.bytes ?? 0);
  }

  /** Since when bytes wait for credit, by the clock; undefined: none do. */
  get behindSince(): number | undefined {
    const { bytes, waitingSince } = this.outbox;
    const since = bytes > 0 ? waitingSince : undefined;
    return this.slow === undefined ? since : this.slow.waitingSince(since);
  }

  /** Whether anything waits for credit. Snapshots that are still to be read have no bytes here. */
  get waiting(): boolean {
    return this.outbox.waiting || this.slow?.waiting === true;
  }

  /** The session has credit again. Slow subscribers come first, as there is little that they may have. */
  drain(): void {
    this.slow?.drain();
    this.outbox.drain();
  }

  /** The client says how much more it takes for one of its requests, as the handlers are behind. */
  flow(flow: payload.Flow): void {
    const { request } = flow;
    const consumer = this.consumers.get(request);
    if (consumer !== undefined) {
      consumer.flow.set(flow, this.core.now());
      if (consumer.flow.hasRoom) consumer.wake();
      return;
    }
    const subscriber = this.requests.get(request);
    // its stream has ended meanwhile
    if (subscriber === undefined) return;
    this.slow ??= new SlowSubscribers(this.session, this.core, this.currentHold);
    this.slow.flow(subscriber, flow, this.outbox);
  }

  /** The payload of a REQUEST. One that cannot be decoded is refused: its sender waits for an answer. */
  decodeRequest<T>(kind: payload.Readable<T>, batch: Uint8Array, at: number): T | undefined {
    const fields = this.session.decode(kind, batch, at);
    const request = fields === undefined ? payload.requestId(batch, at) : 0;
    if (request > 0) this.refuse(readU32(batch, at + OFFSET.code), request, UNREADABLE);
    return fields;
  }

  refuse(code: number, request: number, refusal: Refusal): void {
    this.core.counters.refusals++;
    const { position, ...rest } = refusal;
    this.session.send(
      { type: Type.REFUSED, code },
      payload.refused.encode({ request, ...rest, position: position ?? 0 }),
    );
  }

  /** Refuses the requests of a subscriber that were not accepted before its stream ended. */
  refusePending(subscriber: Subscriber, refusal: Refusal): void {
    for (const request of subscriber.pending()) this.refuse(subscriber.code, request, refusal);
  }

  /** Handles a CANCEL of the session (rule 8). */
  cancel(request: number): void {
    this.consumers.get(request)?.leave(false);
    const subscriber = this.requests.get(request);
    if (subscriber === undefined) return;
    this.requests.delete(request);
    if (subscriber.removeRequest(request)) {
      this.slow?.requestLeft(subscriber, request);
      return;
    }
    subscriber.left = true;
    this.losses?.delete(subscriber);
    subscriber.leave();
    this.slow?.forget(subscriber);
    this.outbox.forget(subscriber);
  }

  /** Removes a subscriber, with all its requests, whose stream or session ended. */
  detach(subscriber: Subscriber): void {
    for (const request of subscriber.requests()) this.requests.delete(request);
    this.losses?.delete(subscriber);
    this.slow?.ended(subscriber);
    subscriber.leave();
  }

  /**
   * Removes everything of the session when it ended (rule 12), many subscribers in later turns: they get nothing more. `lost`:
   * the peer has not said BYE. `returns`: it is expected back, and told what it missed then.
   */
  close(lost: boolean, returns: boolean): void {
    this.expiry?.close();
    this.countFor(NOBODY);
    this.outbox.close();
    if (this.busyTimer !== undefined) this.core.context.timers.stop(this.busyTimer);
    this.slow?.close();
    for (const consumer of [...this.consumers.values()]) consumer.leave(lost);
    this.core.massEvents.each(this.requests.values(), (subscriber) => {
      if (returns) this.noteUntold(subscriber);
      if (!returns || !subscriber.keepCounting()) this.detach(subscriber);
    });
  }
}
