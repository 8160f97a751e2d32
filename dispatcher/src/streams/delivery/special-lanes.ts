import { readU32 } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { FilterIndex } from '../../filters/index.js';
import { MessageInput } from '../../filters/message-input.js';
import { lastResult } from '../answers/results.js';
import type { Replaced } from '../retained/history.js';
import type { Stream } from '../stream.js';
import { KeyRemovals } from './key-removals.js';
import { BROADCAST, type LaneOptions, laneKey, type SpecialLane } from './lane.js';
import { Positions } from './positions.js';
import { laneClass } from './tracked-lane.js';

/**
 * Size of the shared buffers into which filtered responses are copied, equal to the maximum batch size. The copies are
 * adjacent, so a session with many filters can send them in one piece.
 */
const CHUNK_BYTES = 256 * 1024;

/** Reusable filter input for the message being matched. One instance suffices because matching is synchronous. */
const input = new MessageInput();

/**
 * A stream's subscribers that have a filter or a return handler other than `broadcast`, grouped into lanes by those
 * options.
 */
export class SpecialLanes {
  /** Whether a filtered subscriber is a call or another dispatcher, which needs to know if it misses the result. */
  tracksResult = false;
  /** The last response so far, if `tracksResult` is set. */
  result: Uint8Array | undefined = undefined;
  private readonly byKey = new Map<string, SpecialLane>();
  private filtered: FilterIndex<SpecialLane> | undefined = undefined;
  /** Undefined unless a filter reads more than the key. */
  private removals: KeyRemovals | undefined = undefined;
  private readonly unfiltered = new Set<SpecialLane>();
  /** The lanes (subscribers that share a filter) that matched at least one message of the current batch. */
  private readonly touched: SpecialLane[] = [];
  /** Total size of the filtered copies needed for the current batch, in bytes. */
  private hitBytes = 0;
  /**
   * True if, in the current batch, each filter matched at most one message and each message at most one filter. Copying
   * is faster in that case.
   */
  private single = true;
  private readonly positions = new Positions(this);
  private at = 0;
  private length = 0;
  private lastHit = -1;
  private readonly visit = (lane: SpecialLane): void => {
    const { at, length } = this;
    this.hitBytes += length;
    if (at === this.lastHit) this.single = false;
    this.lastHit = at;
    if (lane.keys?.listsShownKeys) lane.keys.show(input.key);
    if (lane.hit(at, length)) this.touched.push(lane);
    else this.single = false;
  };

  constructor(readonly stream: Stream) {}

  get size(): number {
    return this.byKey.size;
  }

  all(): IterableIterator<SpecialLane> {
    return this.byKey.values();
  }

  find(key: string): SpecialLane | undefined {
    return this.byKey.get(key);
  }

  /**
   * Returns the lane (the subscribers with equal options) for the given options, creating it if necessary. A lane
   * holds the only reference to its filter, from here until `remove`.
   * @throws TrunklineError HANDLER_FAILED if the return handler fails to initialize.
   */
  get(options: LaneOptions): SpecialLane {
    const key = laneKey(options);
    const existing = this.byKey.get(key);
    if (existing !== undefined) return existing;
    const lane = this.open(key, options);
    this.byKey.set(key, lane);
    const { filter } = lane.options;
    if (filter === undefined) {
      this.unfiltered.add(lane);
    } else {
      this.filtered ??= new FilterIndex();
      this.filtered.add(filter, lane);
      if (lane.keys !== undefined) this.ensureRemovals(this.filtered).add(lane);
    }
    return lane;
  }

  private ensureRemovals(index: FilterIndex<SpecialLane>): KeyRemovals {
    this.removals ??= new KeyRemovals(this.stream, index, (buffer, start, end) =>
      this.filter(index, buffer, start, end),
    );
    return this.removals;
  }

  /** Whether `deliver` needs the retained responses that a batch replaces. */
  get tracksKeys(): boolean {
    return this.removals !== undefined;
  }

  private open(key: string, options: LaneOptions): SpecialLane {
    const { core, service } = this.stream;
    const { returnHandler } = options;
    const filter = options.filter && core.filters.retain(options.filter);
    const handler = returnHandler === BROADCAST ? undefined : service.returnHandler(returnHandler);
    const line = core.lines.allocate(this.stream);
    try {
      return new (laneClass(handler))(this.stream, line, key, { ...options, filter }, handler);
    } catch (error) {
      core.lines.release(line);
      if (filter) core.filters.release(filter);
      throw error;
    }
  }

  /**
   * Removes the remaining subscribers when the stream closes. Only subscribers of lost sessions can remain at that
   * point.
   */
  close(): void {
    for (const lane of [...this.byKey.values()]) {
      for (const member of [...lane.members]) member.peer.detach(member);
    }
  }

  sendHeldMessages(): void {
    for (const lane of this.all()) if (lane.holdsMessages) lane.flush();
  }

  /** Removes a lane (the subscribers with equal options) after it has closed, and releases its filter. */
  remove(lane: SpecialLane): void {
    const { core } = this.stream;
    const { filter } = lane.options;
    this.byKey.delete(lane.key);
    if (this.byKey.size === 0) {
      this.positions.stop();
      this.tracksResult = false;
      this.result = undefined;
    }
    core.lines.release(lane.line);
    if (filter === undefined) {
      this.unfiltered.delete(lane);
      return;
    }
    this.removals?.remove(lane);
    if (this.removals?.size === 0) this.removals = undefined;
    this.filtered!.remove(filter, lane);
    if (this.filtered!.size === 0) this.filtered = undefined;
    core.filters.release(filter);
  }

  /** Runs the filters on consecutive responses and delivers each response to the matching subscribers. */
  deliver(buffer: Uint8Array, start: number, end: number, count: number, replaced: Replaced | undefined): void {
    if (this.byKey.size === 0) return;
    if (this.tracksResult) this.result = lastResult(buffer, start, end) ?? this.result;
    if (!this.positions.due) this.positions.start();
    for (const lane of this.unfiltered) lane.deliverCopy(buffer, start, end, count);
    if (this.removals !== undefined) this.removals.deliver(buffer, start, end, replaced);
    else if (this.filtered !== undefined) this.filter(this.filtered, buffer, start, end);
  }

  private filter(index: FilterIndex<SpecialLane>, buffer: Uint8Array, start: number, end: number): void {
    this.single = true;
    this.lastHit = -1;
    for (let at = start; at < end; at += this.length) {
      this.at = at;
      this.length = readU32(buffer, at);
      const readable = input.begin(buffer, at);
      if (readable) index.match(input, this.visit);
      else this.stream.core.counters.filterErrors++;
    }
    input.finish();
    const touched = this.touched.splice(0);
    const bytes = this.hitBytes;
    this.hitBytes = 0;
    if (this.single) deliverEach(this.stream.core, touched, buffer, bytes);
    else deliverAll(this.stream.core, touched, buffer, bytes);
  }
}

/**
 * Fast path for delivery when each filter matched exactly one message. Adjacent messages are copied in one operation.
 */
function deliverEach(core: Core, touched: readonly SpecialLane[], buffer: Uint8Array, bytes: number): void {
  let left = bytes;
  let target: Uint8Array = NOTHING;
  let at = 0;
  for (let index = 0; index < touched.length;) {
    const start = touched[index]!.firstHit;
    let end = start + touched[index]!.hitBytes;
    let next = index + 1;
    for (; next < touched.length; next++) {
      const { firstHit, hitBytes } = touched[next]!;
      if (firstHit !== end || end + hitBytes - start > CHUNK_BYTES) break;
      end += hitBytes;
    }
    if (at + end - start > target.length) {
      target = core.allocate(Math.max(end - start, Math.min(left, CHUNK_BYTES)));
      at = 0;
    }
    target.set(buffer.subarray(start, end), at);
    left -= end - start;
    for (; index < next; index++) at = touched[index]!.deliverHit(target, at);
  }
}

/** Copies and delivers the matching messages for each filter, however many matched. */
function deliverAll(core: Core, touched: readonly SpecialLane[], buffer: Uint8Array, bytes: number): void {
  let left = bytes;
  let target: Uint8Array = NOTHING;
  let at = 0;
  for (const lane of touched) {
    const { hitBytes } = lane;
    if (at + hitBytes > target.length) {
      target = core.allocate(Math.max(hitBytes, Math.min(left, CHUNK_BYTES)));
      at = 0;
    }
    lane.deliverHits(buffer, target, at);
    at += hitBytes;
    left -= hitBytes;
  }
}

const NOTHING = new Uint8Array(0);
