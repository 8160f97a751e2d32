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
  /** Tells two lanes of otherwise equal options apart, if one session needs both; otherwise empty. */
  readonly variant: string;
}

/** The part of a group's responses that is for one node: of `all` members it has `members`, and the nodes in front of it `before`. */
export interface GroupShare {
  readonly before: number;
  readonly members: number;
  readonly all: number;
}

/** 2³² divided by the golden ratio: its multiples spread evenly, also where a filter lets every second sequence through. */
const SPREAD = 0x9e3779b9;

export const BROADCAST = 'broadcast';

/** The options of nearly all subscriptions, which share this object. */
export const PLAIN: LaneOptions = Object.freeze({
  filter: undefined,
  returnHandler: BROADCAST,
  variant: '',
  group: '',
  rate: 0,
});

/** Two subscriptions of a stream share a lane exactly if their keys are equal. */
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
 * Subscribers of one stream with the same filter and the same return handler options. This class is the plain lane, which
 * has neither. It has the stream's line id, and is small, as there may be a million of them.
 */
export class Lane {
  /** The only member, which needs no list. Most lanes have one member. */
  private only: StreamMember | undefined = undefined;
  protected list: MemberList | undefined = undefined;

  constructor(
    readonly stream: Stream,
    readonly options: LaneOptions,
  ) {}

  /** Line id of the lane's messages. */
  get line(): number {
    return this.stream.line;
  }

  // ---- members ----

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

  /** Answers the requests that waited for the stream's first provider. */
  answerPending(): void {
    if (this.list === undefined) this.only?.answerPending();
    else for (const member of [...this.list.items]) member.answerPending();
  }

  /** Whether the lane gets every response, so that the sequences of a run have no gaps. */
  get consecutive(): boolean {
    return true;
  }

  /** Whether responses may come behind newer ones. */
  get late(): boolean {
    return false;
  }

  /** Whether each response goes to one member only. */
  get isGroup(): boolean {
    return false;
  }

  /** Up to here every response was handed to the members, or is not for them. */
  findPosition(): number {
    return this.stream.sequence;
  }

  /** Whether it counts what its members are sent, as the sequences do not say it. */
  get counts(): boolean {
    return false;
  }

  /** Whether its return handler decides when a response is delivered. */
  get delaysResponses(): boolean {
    return false;
  }

  /** Whether a newer response replaces an older one of the same key. */
  get replaces(): boolean {
    return false;
  }

  // ---- delivery ----

  /** Delivers a run whose messages have this lane's line id. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.list === undefined) {
      this.only?.send(buffer, start, end, count);
      return;
    }
    const { items } = this.list;
    for (let index = 0; index < items.length; index++) items[index]!.send(buffer, start, end, count);
  }

  /** Delivers what the return handler delays, as a message follows that must not overtake it. */
  flush(): void {}

  close(): void {}
}

/**
 * A lane with a filter, a return handler of its own, or both. It has a line id of its own, so each response is evaluated
 * and copied once for it, however many subscribers it has.
 */
export class SpecialLane extends Lane implements LaneView, TimerOwner {
  /** Set if the return handler is not `broadcast`, which needs no call of a handler. */
  private readonly delivery: LaneDelivery | undefined = undefined;
  /** Whether each response goes to one member only. */
  private readonly exclusive: boolean = false;
  private timer: Timer | undefined = undefined;
  private closed = false;
  /** Set while other nodes have members of its group. */
  share: GroupShare | undefined = undefined;
  /** The position that its members were last notified of. */
  notedPosition = 0;
  /** Where the first message of the current run begins that passed the filter. */
  firstHit = 0;
  private hitEnd = 0;
  /** Borders between groups of neighbours that passed the filter: the end of one group, then the start of the next. */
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
   * @throws TrunklineError HANDLER_FAILED, as the lane would send every response to every member without its handler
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

  // ---- delivery ----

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

  /** Delivers a copy of a run whose messages have the stream's line id. */
  deliverCopy(buffer: Uint8Array, start: number, end: number, count: number): void {
    const copy = buffer.slice(start, end);
    for (let at = 0; at < copy.length; at += readU32(copy, at)) writeU32(copy, at + OFFSET.line, this.line);
    this.deliver(copy, 0, copy.length, count);
  }

  /** Notes that a message of the current run passed the filter. Returns true for the first one of the run. */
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

  /** Delivers the only message that was noted, whose copy is at `at` of `target`. Returns where the copy ends. */
  deliverHit(target: Uint8Array, at: number): number {
    const end = at + this.hitBytes;
    this.hitBytes = 0;
    this.hits = 0;
    writeU32(target, at + OFFSET.line, this.line);
    this.deliver(target, at, end, 1);
    return end;
  }

  /** Copies the noted messages to `at` of `target`, which has room for `hitBytes`, and delivers them. */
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
    // not kept: the next run may have one hit for each of 10,000 lanes
    this.breaks = undefined;
    this.hitBytes = 0;
    this.hits = 0;
    this.deliver(target, at, end, hits);
  }

  /** Whether responses may come behind newer ones. */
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

  // ---- what a return handler may use ----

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
