import { OFFSET, readU32, readU53, Timer, type TimerOwner, TrunklineError, writeU32 } from '@trunkline/proto';
import type { Filter } from '../filters/index.js';
import type { LaneDelivery, LaneView, ReturnHandler, ReturnOptions } from '../handlers/handlers.js';
import type { Peer } from '../peers/peer.js';
import type { StreamMember } from './member.js';
import { MemberList } from './member-list.js';
import type { Stream } from './stream.js';

export interface LaneOptions extends ReturnOptions {
  readonly filter: Filter | undefined;
  readonly returnHandler: string;
  /** Distinguishes lanes with otherwise equal options when one session needs more than one. Usually empty. */
  readonly variant: string;
}

/**
 * One node's share of a group's responses: the node has `members` of `all` members, and preceding nodes have `before`.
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
export const PLAIN: LaneOptions = Object.freeze({
  filter: undefined,
  returnHandler: BROADCAST,
  variant: '',
  group: '',
  rate: 0,
});

/** Returns the key of a lane. Subscriptions to a stream share a lane if and only if their keys are equal. */
export function laneKey(options: LaneOptions): string {
  return JSON.stringify([
    options.filter?.text ?? '',
    options.returnHandler,
    options.group,
    options.rate,
    options.variant,
  ]);
}

/**
 * The subscribers of one stream that have the same filter and return handler options. This base class is the plain
 * lane, which broadcasts every response under the stream's line ID. It has few fields, because there can be a million
 * lanes.
 */
export class Lane {
  /** The single member of the lane. Avoids allocating a list in the common case. */
  private only: StreamMember | undefined = undefined;
  protected list: MemberList | undefined = undefined;

  constructor(
    readonly stream: Stream,
    readonly options: LaneOptions,
  ) {}

  /** Line ID in the lane's messages. */
  get line(): number {
    return this.stream.line;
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
  }

  /** Accepts the requests that were waiting for the provider's first reply. */
  answerPending(): void {
    if (this.list === undefined) this.only?.answerPending();
    else for (const member of [...this.list.items]) member.answerPending();
  }

  /** Whether the lane receives every response, so that sequence numbers in a run are consecutive. */
  get consecutive(): boolean {
    return true;
  }

  /** Whether a response can be delivered after a newer response. */
  get late(): boolean {
    return false;
  }

  /** Whether the lane is a subscriber group, in which each response goes to only one member. */
  get isGroup(): boolean {
    return false;
  }

  /** Returns the sequence number up to which every response has been delivered or filtered out. */
  findPosition(): number {
    return this.stream.sequence;
  }

  /** Whether the lane counts deliveries per member, because sequence numbers do not reveal how many were sent. */
  get counts(): boolean {
    return false;
  }

  /** Whether the lane's return handler can delay responses. */
  get delaysResponses(): boolean {
    return false;
  }

  /** Whether the lane conflates responses, replacing an older response with a newer one that has the same key. */
  get replaces(): boolean {
    return false;
  }

  // ---- Delivery ----

  /** Delivers a run of messages that already carry this lane's line ID. */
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
 * A lane with a filter, a return handler other than `broadcast`, or both. The lane has its own line ID, so each
 * response is filtered and copied once per lane instead of once per subscriber.
 */
export class SpecialLane extends Lane implements LaneView, TimerOwner {
  /** The return handler's state for this lane. Undefined for `broadcast`, which needs no handler call. */
  private readonly delivery: LaneDelivery | undefined = undefined;
  /** Whether each response goes to only one member. */
  private readonly exclusive: boolean = false;
  private timer: Timer | undefined = undefined;
  private closed = false;
  /** This node's share of the responses. Set while the group also has members on other nodes. */
  share: GroupShare | undefined = undefined;
  /** The last position sent to the members in a POSITION message. */
  notedPosition = 0;
  /** Offset of the first message in the current run that matched the filter. */
  firstHit = 0;
  private hitEnd = 0;
  /**
   * Boundaries between spans of matching messages, as pairs of one span's end offset and the next span's start offset.
   */
  private breaks: number[] | undefined = undefined;
  private hits = 0;
  hitBytes = 0;

  constructor(
    stream: Stream,
    private readonly ownLine: number,
    readonly key: string,
    options: LaneOptions,
    handler: ReturnHandler | undefined,
  ) {
    super(stream, options);
    if (handler === undefined) return;
    this.list = new MemberList();
    this.delivery = this.open(handler);
    this.exclusive = handler.snapshots === false;
  }

  /**
   * Opens the return handler for this lane.
   * @throws TrunklineError HANDLER_FAILED if the handler fails, since the lane would otherwise broadcast.
   */
  private open(handler: ReturnHandler): LaneDelivery {
    const { core } = this.stream;
    const delivery = core.guard('return handler', () => handler.open(this, this.options), undefined);
    if (typeof delivery?.deliver === 'function') return delivery;
    throw new TrunklineError('HANDLER_FAILED', `the return handler ${this.options.returnHandler} failed`);
  }

  override get line(): number {
    return this.ownLine;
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

  override close(): void {
    this.closed = true;
    if (this.timer !== undefined) this.stream.core.context.timers.stop(this.timer);
  }

  // ---- Delivery ----

  override deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    const { delivery } = this;
    if (delivery === undefined) super.deliver(buffer, start, end, count);
    else if (this.share !== undefined) this.deliverShare(this.share, buffer, start, end);
    else this.stream.core.guard('return handler', () => delivery.deliver(buffer, start, end, count), undefined);
  }

  private deliverShare({ before, members, all }: GroupShare, buffer: Uint8Array, start: number, end: number): void {
    const deliver = () => {
      for (let at = start; at < end; at += readU32(buffer, at)) {
        const place = ((Math.imul(readU53(buffer, at + OFFSET.sequence), SPREAD) >>> 0) / 2 ** 32) * all;
        if (place >= before && place < before + members)
          this.delivery!.deliver(buffer, at, at + readU32(buffer, at), 1);
      }
    };
    this.stream.core.guard('return handler', deliver, undefined);
  }

  /** Copies a run, replaces the stream's line ID with the lane's line ID, and delivers the copy. */
  deliverCopy(buffer: Uint8Array, start: number, end: number, count: number): void {
    const copy = buffer.slice(start, end);
    for (let at = 0; at < copy.length; at += readU32(copy, at)) writeU32(copy, at + OFFSET.line, this.line);
    this.deliver(copy, 0, copy.length, count);
  }

  /** Records that a message of the current run matched the filter. Returns true for the run's first match. */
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
   * Delivers the run's only matching message, already copied to offset `at` in `target`. Returns the copy's end offset.
   */
  deliverHit(target: Uint8Array, at: number): number {
    const end = at + this.hitBytes;
    this.hitBytes = 0;
    this.hits = 0;
    writeU32(target, at + OFFSET.line, this.line);
    this.deliver(target, at, end, 1);
    return end;
  }

  /** Copies the matching messages to offset `at` in `target` and delivers them. `target` must have `hitBytes` free. */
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
    // Drop the array instead of reusing it, because 10,000 lanes with one match each do not need it.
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
    const first = delivery?.firstDelayed && stream.core.guard('return handler', () => delivery.firstDelayed!(), 0);
    return first ? Math.min(first - 1, stream.sequence) : stream.sequence;
  }

  override flush(): void {
    const { delivery } = this;
    if (delivery?.flush) this.stream.core.guard('return handler', () => delivery.flush!(), undefined);
  }

  // ---- API for return handlers ----

  now(): number {
    return this.stream.core.now();
  }

  wake(delay: number): void {
    if (this.closed) return;
    this.timer ??= new Timer(this);
    this.stream.core.context.timers.start(this.timer, delay);
  }

  onTimer(): void {
    const { delivery } = this;
    if (delivery?.onTimer) this.stream.core.guard('return handler', () => delivery.onTimer!(), undefined);
  }
}
