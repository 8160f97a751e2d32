import {
  BASE_OVERHEAD,
  bodyStart,
  type Clock,
  createDelta,
  matchLength,
  messageKey,
  metaStart,
  OFFSET,
  readU32,
  readU53,
} from '@trunkline/proto/internal';
import { MIB } from '../options/units.js';
import type { Core } from './core.js';

/**
 * @limit All values that are kept as the bases of deltas | {share MEMORY_SHARE} of `memory.limit`, at most {bytes} |
 * The value is sent whole.
 */
const MAX_BYTES = 256 * MIB;
const MEMORY_SHARE = 1 / 8;
/** Heap size of a `Base` and its buffer, in bytes. */
const VALUE_OVERHEAD = 256;
/**
 * Fractions of the elapsed time for all deltas, and for the changed parts of one stream's values.
 * @limit Time for computing deltas | {share} in all, and {share STREAM_TIME_SHARE} for the changed parts of one stream
 * | The value is sent whole.
 */
const TIME_SHARE = 0.25;
const STREAM_TIME_SHARE = 0.1;
/** Time over which unused shares accumulate, in ms. */
const BURST = 1000;

/** A share of the elapsed time. */
class TimeShare {
  private paidUntil = Number.NEGATIVE_INFINITY;

  constructor(private readonly share: number) {}

  isUsedUp(now: number): boolean {
    return this.paidUntil > now;
  }

  spend(began: number, duration: number): void {
    this.paidUntil = Math.max(this.paidUntil, began - BURST) + duration / this.share;
  }
}

/** The values of one stream that subscribers hold, by sequence number. */
class StreamBases extends Map<number, Base> {
  readonly time = new TimeShare(STREAM_TIME_SHARE);
}

/** A value that at least one subscriber has received and keeps. All these subscribers share the object. */
export class Base {
  holders = 0;
  /** The ID of the value to which the last delta from this one leads. */
  nextId = 0;
  /** That delta, or undefined if it saves nothing. */
  delta: Uint8Array | undefined = undefined;

  constructor(
    readonly id: number,
    readonly stream: object,
    readonly sequence: number,
    readonly key: string,
    /** The metadata and the body. */
    readonly content: Uint8Array,
    readonly metaLength: number,
  ) {}

  get body(): Uint8Array {
    return this.content.subarray(this.metaLength);
  }

  get bodyLength(): number {
    return this.content.length - this.metaLength;
  }
}

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

/** Keeps the values that subscribers hold and the deltas between them, within limits on memory and time. */
export class DeltaStore {
  bytes = 0;
  private readonly streams = new Map<object, StreamBases>();
  private readonly time = new TimeShare(TIME_SHARE);
  private readonly clock: Clock;
  private lastId = 0;
  /** The last result of `hold`, which spares a comparison for each further subscriber of a fan-out. */
  private last: { readonly buffer: Uint8Array; readonly at: number; readonly base: Base } | undefined = undefined;

  constructor(private readonly core: Pick<Core, 'context' | 'counters' | 'memory'>) {
    this.clock = core.context.clock;
  }

  /** Adds a holder to the value of the response at offset `at`. Returns undefined if the memory limit is reached. */
  hold(stream: object, buffer: Uint8Array, at: number): Base | undefined {
    const { memory, counters } = this.core;
    if (this.bytes > Math.min(MAX_BYTES, memory.limit * MEMORY_SHARE) || memory.underPressure) {
      counters.deltasOverLimit++;
      return undefined;
    }
    const sequence = readU53(buffer, at + OFFSET.sequence);
    if (this.last?.buffer !== buffer || this.last.at !== at || this.last.base.sequence !== sequence)
      this.last = { buffer, at, base: this.find(stream, sequence, buffer, at) };
    const { base } = this.last;
    base.holders++;
    this.bytes += BASE_OVERHEAD;
    return base;
  }

  private find(stream: object, sequence: number, buffer: Uint8Array, at: number): Base {
    const bases = this.streams.get(stream) ?? new StreamBases();
    const start = metaStart(buffer, at);
    const content = buffer.subarray(start, at + readU32(buffer, at));
    const metaLength = bodyStart(buffer, at) - start;
    const known = bases.get(sequence);
    // A return handler may rewrite a response, and sequence numbers begin again in a new epoch.
    if (known?.metaLength === metaLength && known.content.length === content.length) {
      if (matchLength(viewOf(known.content), 0, viewOf(content), 0) === content.length) return known;
    }
    const base = new Base(++this.lastId, stream, sequence, messageKey(buffer, at), content.slice(), metaLength);
    this.streams.set(stream, bases.set(sequence, base));
    this.bytes += content.length + VALUE_OVERHEAD;
    return base;
  }

  release(base: Base): void {
    this.bytes -= BASE_OVERHEAD;
    if (--base.holders > 0) return;
    this.bytes -= base.content.length + VALUE_OVERHEAD + (base.delta?.length ?? 0);
    if (this.last?.base === base) this.last = undefined;
    const bases = this.streams.get(base.stream);
    if (bases?.get(base.sequence) !== base) return;
    bases.delete(base.sequence);
    if (bases.size === 0) this.streams.delete(base.stream);
  }

  /** Returns the delta between two held values. Undefined if it saves nothing, or if there is no time to compute it. */
  between(base: Base, next: Base): Uint8Array | undefined {
    if (base.nextId === next.id) return base.delta;
    const { time } = this.streams.get(next.stream)!;
    const began = this.clock.now();
    if (time.isUsedUp(began) || this.time.isUsedUp(began)) {
      this.core.counters.deltasOverLimit++;
      return undefined;
    }
    const delta = createDelta(base.body, next.body);
    const duration = this.clock.now() - began;
    // A whole value in place of a small delta would build the next backlog on a slow link.
    time.spend(began, delta === undefined ? duration : (duration * delta.length) / next.bodyLength);
    this.time.spend(began, duration);
    this.bytes += (delta?.length ?? 0) - (base.delta?.length ?? 0);
    base.nextId = next.id;
    base.delta = delta;
    return delta;
  }
}
