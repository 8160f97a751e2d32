import {
  Flag,
  MAX_DELAY,
  OFFSET,
  readU32,
  readU53,
  Timer,
  type TimerOwner,
  type Timers,
  TrunklineError,
  writeU32,
} from '@trunkline/proto/internal';
import { guarded } from '../../core/guarded.js';
import type { Filter } from '../../filters/index.js';
import { type HostedDelivery, type HostLane, LIFECYCLE } from '../../handlers/adapter/host.js';
import type { LaneDelivery, LaneMember, ReturnHandler, ReturnOptions } from '../../handlers/handlers.js';
import type { MemoryAccount } from '../../memory/accounts.js';
import type { Peer } from '../../peers/peer.js';
import type { Stream } from '../stream.js';
import { logHandlerFailure, reportHandlerLoss } from './handler-failures.js';
import type { StreamMember } from './member.js';
import { MemberList } from './member-list.js';
import { reportReplaced } from './replaced-events.js';
import { VisibleKeys } from './visible-keys.js';

export interface LaneOptions extends ReturnOptions {
  readonly filter: Filter | undefined;
  /** Whether a value that fails the filter removes its key from the subscribers' tables. */
  readonly removals?: boolean;
  readonly returnHandler: string;
  /**
   * Distinguishes subscriptions with equal options that must be served separately, for example because only one of them
   * is slow. Usually empty.
   */
  readonly variant: string;
}

/**
 * One cluster node's share of a subscriber group. `all` counts the members on all nodes, and `members` those on this
 * node. `before` counts the members on the nodes that sort before this node.
 */
export interface GroupShare {
  readonly before: number;
  readonly members: number;
  readonly all: number;
}

/** Fibonacci hashing multiplier (2³² / golden ratio). Spreads sequence numbers evenly even if a filter skips some. */
const SPREAD = 0x9e3779b9;

export const BROADCAST = 'broadcast';

/** Shared options object for the common case: no filter and the `broadcast` return handler. */
export const PLAIN: LaneOptions = {
  filter: undefined,
  returnHandler: BROADCAST,
  variant: '',
  group: '',
  rate: 0,
};

/**
 * Returns a key for a subscription's filter and delivery options. Subscriptions to a stream with equal keys are served
 * together, as one lane.
 */
export function laneKey(options: LaneOptions): string {
  return JSON.stringify([
    options.filter?.text ?? '',
    options.returnHandler,
    options.group,
    options.rate,
    options.variant,
    ...(options.removals === true ? ['removals'] : []),
  ]);
}

/**
 * Returns the delivery group that a subscription joins, or undefined if it joins none. A custom return handler can
 * divide the responses among subscribers that name no group, which gives the empty name.
 */
export function groupOf({ group }: ReturnOptions, isExclusive: boolean): string | undefined {
  return isExclusive || group !== '' ? group : undefined;
}

/**
 * A lane is the set of subscribers of one stream that have the same filter and delivery options. This base class sends
 * every response to every subscriber. It has few fields, because there can be a million lanes.
 */
export class Lane {
  /** The subscriber, if there is only one. Avoids allocating a list in the common case. */
  private only: StreamMember | undefined = undefined;
  protected list: MemberList | undefined = undefined;

  constructor(
    readonly stream: Stream,
    readonly options: LaneOptions,
  ) {}

  /** ID in the message header that tells these subscribers which subscription a message belongs to. */
  get line(): number {
    return this.stream.line;
  }

  /** The keys that the filter has shown. Undefined if the filter can judge a tombstone by its key. */
  get keys(): VisibleKeys | undefined {
    return undefined;
  }

  // ---- Members ----

  get members(): readonly StreamMember[] {
    if (this.list !== undefined) return this.list.items;
    return this.only === undefined ? [] : [this.only];
  }

  get size(): number {
    if (this.list !== undefined) return this.list.items.length;
    return this.only === undefined ? 0 : 1;
  }

  find(peer: Peer): StreamMember | undefined {
    if (this.list !== undefined) return this.list.find(peer);
    return this.only?.peer === peer ? this.only : undefined;
  }

  add(member: StreamMember): void {
    this.stream.service.demand?.changed(this.stream);
    if (this.list === undefined) {
      if (this.only === undefined) {
        this.only = member;
        member.index = 0;
        return;
      }
      this.list = new MemberList();
      this.list.add(this.only);
      this.only = undefined;
    }
    this.list.add(member);
  }

  remove(member: StreamMember): void {
    if (this.list !== undefined) this.list.remove(member);
    else this.only = undefined;
    member.index = -1;
    this.stream.service.demand?.changed(this.stream);
  }

  /** Accepts the requests that were waiting for the provider's first reply. */
  answerPending(): void {
    if (this.list === undefined) this.only?.answerPending();
    else for (const member of [...this.list.items]) member.answerPending();
  }

  /** Whether these subscribers receive every response of the stream, so that their sequence numbers are consecutive. */
  get consecutive(): boolean {
    return true;
  }

  /** Whether a response can be delivered after a newer response. */
  get late(): boolean {
    return false;
  }

  /** Whether these subscribers form a group, in which each response goes to only one of them. */
  get isGroup(): boolean {
    return false;
  }

  /** Returns the sequence number up to which every response has been delivered or filtered out. */
  findPosition(): number {
    return this.stream.sequence;
  }

  /**
   * Whether deliveries are counted per subscriber. Counting is needed when sequence numbers do not reveal how many
   * responses were sent.
   */
  get counts(): boolean {
    return false;
  }

  /** Whether the delivery policy (return handler) of these subscribers can delay responses. */
  get delaysResponses(): boolean {
    return false;
  }

  /** Whether responses are conflated, so that a newer response replaces an undelivered response with the same key. */
  get replaces(): boolean {
    return false;
  }

  /** Whether the handler comes from `returnHandler` with the setting `hold`. */
  get holdsMessages(): boolean {
    return false;
  }

  // ---- Delivery ----

  /** Delivers consecutive messages whose headers are already addressed to these subscribers. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.list === undefined) {
      this.only?.send(buffer, start, end, count);
      return;
    }
    const { items } = this.list;
    for (let index = 0; index < items.length; index++) items[index]!.send(buffer, start, end, count);
  }

  /** Delivers any delayed responses now, so that the control message that follows does not overtake them. */
  flush(): void {}

  close(): void {}
}

/**
 * Subscribers of one stream that share a filter or a delivery policy (return handler) other than `broadcast`. Each
 * response is filtered and copied once for all of them instead of once per subscriber.
 */
export class SpecialLane extends Lane implements HostLane, TimerOwner {
  /**
   * State of the delivery policy (return handler) for these subscribers. Undefined for `broadcast`, which needs no
   * state.
   */
  private readonly delivery: HostedDelivery | undefined = undefined;
  private readonly visibleKeys: VisibleKeys | undefined = undefined;
  /** Byte offset of the first message in the current batch that matched the filter. */
  firstHit = 0;
  private hitEnd = 0;
  private hits = 0;
  hitBytes = 0;
  // A matching response touches only the fields above. Keep them together, because each lane is a CPU cache miss.
  /**
   * Positions at which non-matching messages interrupt the matching ones. Each pair holds the end offset of one
   * matching span and the start offset of the next.
   */
  private breaks: number[] | undefined = undefined;
  /** Whether each response goes to only one subscriber. */
  private readonly exclusive: boolean = false;
  private timer: Timer | undefined = undefined;
  private closed = false;
  /**
   * The share of a subscriber group's responses that this cluster node delivers. Set while the group also has members
   * on other nodes.
   */
  share: GroupShare | undefined = undefined;
  /** The resume position that was last sent to the subscribers in a POSITION message. */
  notedPosition = 0;

  constructor(
    stream: Stream,
    private readonly ownLine: number,
    readonly key: string,
    options: LaneOptions,
    handler: ReturnHandler | undefined,
  ) {
    super(stream, options);
    if (options.filter?.usesOnlyKey === false) this.visibleKeys = new VisibleKeys(stream, options.removals === true);
    if (handler === undefined) return;
    this.list = new MemberList();
    this.delivery = this.open(handler);
    this.exclusive = handler.snapshots === false;
  }

  /**
   * Creates the state of the delivery policy (return handler) for these subscribers.
   * @throws TrunklineError HANDLER_FAILED if the handler fails. Ignoring the failure would broadcast every response.
   */
  private open(handler: ReturnHandler): LaneDelivery {
    const delivery = this.guard(() => handler.open(this, this.options), undefined);
    if (typeof delivery?.deliver === 'function') return delivery;
    throw new TrunklineError('HANDLER_FAILED', `the return handler ${this.options.returnHandler} failed`);
  }

  private guard<T>(run: () => T, fallback: T): T {
    return guarded(run, fallback, (error) => {
      this.logFailure(error);
      this.reportLoss();
    });
  }

  override get line(): number {
    return this.ownLine;
  }

  override get keys(): VisibleKeys | undefined {
    return this.visibleKeys;
  }

  override get consecutive(): boolean {
    return false;
  }

  override get isGroup(): boolean {
    return this.exclusive;
  }

  override get counts(): boolean {
    return true;
  }

  override get delaysResponses(): boolean {
    return this.delivery !== undefined;
  }

  override get replaces(): boolean {
    return this.delivery?.replaces === true;
  }

  override get holdsMessages(): boolean {
    return this.late && this.delivery?.[LIFECYCLE] !== undefined;
  }

  /** Called when the provider's handler starts over. */
  restart(): void {
    this.delivery?.[LIFECYCLE]?.restart();
  }

  override close(): void {
    this.closed = true;
    this.delivery?.[LIFECYCLE]?.close();
    this.visibleKeys?.close();
    if (this.timer !== undefined) this.stream.core.context.timers.stop(this.timer);
  }

  // ---- Delivery ----

  override deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.delivery === undefined) {
      super.deliver(buffer, start, end, count);
      return;
    }
    // A final response ends the subscription, so it must not overtake delayed responses.
    if ((buffer[start + OFFSET.flags]! & Flag.FINAL) !== 0) this.flush();
    if (this.share !== undefined) this.deliverShare(this.share, buffer, start, end);
    else this.callHandler(buffer, start, end, count);
  }

  protected callHandler(buffer: Uint8Array, start: number, end: number, count: number): void {
    this.guard(() => this.delivery!.deliver(buffer, start, end, count), undefined);
  }

  private deliverShare({ before, members, all }: GroupShare, buffer: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; at += readU32(buffer, at)) {
      const place = ((Math.imul(readU53(buffer, at + OFFSET.sequence), SPREAD) >>> 0) / 2 ** 32) * all;
      if (place >= before && place < before + members) this.callHandler(buffer, at, at + readU32(buffer, at), 1);
    }
  }

  /** Copies consecutive messages, addresses the copies to these subscribers, and delivers them. */
  deliverCopy(buffer: Uint8Array, start: number, end: number, count: number): void {
    const copy = buffer.slice(start, end);
    for (let at = 0; at < copy.length; at += readU32(copy, at)) writeU32(copy, at + OFFSET.line, this.line);
    this.deliver(copy, 0, copy.length, count);
  }

  /** Records that a message of the current batch matched the filter. Returns true for the first match in the batch. */
  hit(at: number, length: number): boolean {
    const first = this.hitBytes === 0;
    if (first) this.firstHit = at;
    else if (at !== this.hitEnd) {
      this.breaks ??= [];
      this.breaks.push(this.hitEnd, at);
    }
    this.hitEnd = at + length;
    this.hitBytes += length;
    this.hits++;
    return first;
  }

  /**
   * Delivers the only message of the batch that matched the filter. The caller has already copied the message to offset
   * `at` in `target`. Returns the copy's end offset.
   */
  deliverHit(target: Uint8Array, at: number): number {
    const end = at + this.hitBytes;
    this.hitBytes = 0;
    this.hits = 0;
    writeU32(target, at + OFFSET.line, this.line);
    this.deliver(target, at, end, 1);
    return end;
  }

  /**
   * Copies the messages that matched the filter to offset `at` in `target` and delivers them. The caller must provide
   * enough space.
   */
  deliverHits(buffer: Uint8Array, target: Uint8Array, at: number): void {
    const { breaks, hits, hitBytes, line } = this;
    let from = this.firstHit;
    let to = at;
    for (let index = 0; breaks !== undefined && index < breaks.length; index += 2) {
      target.set(buffer.subarray(from, breaks[index]), to);
      to += breaks[index]! - from;
      from = breaks[index + 1]!;
    }
    target.set(buffer.subarray(from, this.hitEnd), to);
    const end = at + hitBytes;
    for (let each = at; each < end; each += readU32(target, each)) writeU32(target, each + OFFSET.line, line);
    // Drop the array instead of reusing it, to save memory. With thousands of filters, most match only one message per
    // batch and need no array.
    this.breaks = undefined;
    this.hitBytes = 0;
    this.hits = 0;
    this.deliver(target, at, end, hits);
  }

  override get late(): boolean {
    return this.delivery?.firstDelayed !== undefined;
  }

  override findPosition(): number {
    const { delivery, stream } = this;
    const first = delivery?.firstDelayed && this.guard(() => delivery.firstDelayed!(), 0);
    return first ? Math.min(first - 1, stream.sequence) : stream.sequence;
  }

  override flush(): void {
    const { delivery } = this;
    if (delivery?.flush) this.guard(() => delivery.flush!(), undefined);
  }

  // ---- API for return handlers ----

  get timers(): Timers {
    return this.stream.core.context.timers;
  }

  get memory(): MemoryAccount {
    return this.stream.core.memory.outboxes;
  }

  get mayHold(): boolean {
    return !this.stream.core.stopping && !this.memory.isFrozen;
  }

  has(member: LaneMember | undefined): boolean {
    return member ? this.members[(member as StreamMember).index] === member : false;
  }

  logFailure(error: unknown): void {
    logHandlerFailure(this.stream.service, this.stream.code, this.options.returnHandler, error);
  }

  reportLoss(): void {
    reportHandlerLoss(this);
  }

  reportReplaced(): void {
    reportReplaced(this);
  }

  now(): number {
    return this.stream.core.now();
  }

  wake(delay: number): void {
    if (this.closed) return;
    this.timer ??= new Timer(this);
    this.stream.core.context.timers.start(this.timer, Math.min(MAX_DELAY, Math.max(0, delay)));
  }

  onTimer(): void {
    const { delivery } = this;
    if (delivery?.onTimer) this.guard(() => delivery.onTimer!(), undefined);
  }
}
