import type { DeliveryOrigin } from '../broker/ports.js';

/** Receives acknowledged or rejected deliveries, as ranges of consecutive messages. */
export interface SettledSink {
  /**
   * Reports that the messages with queue sequence numbers `first` to `last` were acknowledged or rejected.
   * @param tag Delivery tag of the first message.
   */
  settled(origin: DeliveryOrigin, tag: number, first: number, last: number): void;
}

/** A run of deliveries to one consumer, with consecutive delivery tags and consecutive queue sequence numbers. */
interface DeliveryRun {
  readonly origin: DeliveryOrigin;
  readonly tag: number;
  /** Sequence number of the first delivery. */
  readonly first: number;
  count: number;
  /** Number of leading deliveries in this range that are already acknowledged or rejected. */
  from: number;
  /** Number of deliveries in this range that are still unacknowledged. */
  left: number;
  /**
   * Marks which deliveries in this range are acknowledged or rejected. Allocated only once that happens out of order.
   */
  settled: Uint8Array | undefined;
}

/**
 * Minimum number of fully acknowledged delivery ranges before the list is compacted. They must also make up more than
 * half of the list.
 */
const MIN_DEAD = 64;

/**
 * Tracks the unacknowledged deliveries of a channel. In-order acknowledgements take constant time, and out-of-order
 * acknowledgements use a binary search.
 */
export class Unacknowledged {
  /** Ranges of deliveries, sorted by delivery tag. Fully acknowledged ranges stay in the list until it is compacted. */
  private runs: DeliveryRun[] = [];
  private head = 0;
  /**
   * Number of list entries (ranges of deliveries) that are fully acknowledged but remain in the list behind an
   * unacknowledged entry.
   */
  private dead = 0;

  add(origin: DeliveryOrigin, tag: number, first: number, count: number): void {
    const last = this.runs[this.runs.length - 1];
    const continuesRun =
      last !== undefined &&
      last.left > 0 &&
      last.origin === origin &&
      last.settled === undefined &&
      last.tag + last.count === tag &&
      last.first + last.count === first;
    if (continuesRun) {
      last.count += count;
      last.left += count;
    } else this.runs.push({ origin, tag, first, count, from: 0, left: count, settled: undefined });
  }

  /**
   * Settles the delivery with this tag, or with `multiple` all deliveries up to it. Returns false if the tag is not
   * outstanding.
   */
  settle(tag: number, multiple: boolean, sink: SettledSink): boolean {
    const index = this.find(tag);
    const run = this.runs[index];
    if (run === undefined) return false;
    const at = tag - run.tag;
    if (at < run.from || at >= run.count || run.settled?.[at] === 1) return false;
    if (multiple) {
      for (let before = this.head; before < index; before++) {
        const whole = this.runs[before]!;
        this.settleUntil(whole, whole.count, sink);
      }
      this.settleUntil(run, at + 1, sink);
    } else this.settleOne(run, at, sink);
    this.compact();
    return true;
  }

  settleAll(sink: SettledSink): void {
    for (let index = this.head; index < this.runs.length; index++) {
      const run = this.runs[index]!;
      this.settleUntil(run, run.count, sink);
    }
    this.compact();
  }

  /** Marks settled deliveries as unacknowledged again, for a rollback. The runs may be in any order. */
  restore(deliveries: readonly SettledRun[]): void {
    const all: SettledRun[] = [...deliveries];
    this.settleAll({ settled: (origin, tag, first, last) => all.push({ origin, tag, first, last }) });
    all.sort((a, b) => a.tag - b.tag);
    for (const { origin, tag, first, last } of all) this.add(origin, tag, first, last - first + 1);
  }

  /** Returns the index of the last delivery range that starts at or before a delivery tag, or -1. */
  private find(tag: number): number {
    const { runs } = this;
    let low = this.head;
    if (low < runs.length && tag < runs[low]!.tag + runs[low]!.count) return tag < runs[low]!.tag ? -1 : low;
    let high = runs.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (runs[middle]!.tag <= tag) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  private settleOne(run: DeliveryRun, at: number, sink: SettledSink): void {
    this.count(run, 1);
    if (run.settled === undefined && at === run.from) run.from++;
    else {
      run.settled ??= new Uint8Array(run.count);
      run.settled[at] = 1;
      while (run.settled[run.from] === 1) run.from++;
    }
    sink.settled(run.origin, run.tag + at, run.first + at, run.first + at);
  }

  /** Settles the unacknowledged deliveries among the first `end` deliveries of a range. */
  private settleUntil(run: DeliveryRun, end: number, sink: SettledSink): void {
    const { origin, tag, first, settled } = run;
    for (let at = run.from; at < end;) {
      if (settled?.[at] === 1) {
        at++;
        continue;
      }
      let next = settled === undefined ? end : at + 1;
      while (next < end && settled?.[next] !== 1) next++;
      this.count(run, next - at);
      sink.settled(origin, tag + at, first + at, first + next - 1);
      at = next;
    }
    run.from = Math.max(run.from, end);
    while (settled?.[run.from] === 1) run.from++;
  }

  private count(run: DeliveryRun, settled: number): void {
    run.left -= settled;
    if (run.left === 0) this.dead++;
  }

  /** Discards delivery ranges that are fully acknowledged or rejected. */
  private compact(): void {
    const { runs } = this;
    while (this.head < runs.length && runs[this.head]!.left === 0) {
      this.head++;
      this.dead--;
    }
    if (this.head === runs.length) {
      runs.length = 0;
      this.head = 0;
    } else if (this.head + this.dead >= MIN_DEAD && (this.head + this.dead) * 2 > runs.length) {
      this.runs = runs.filter(({ left }) => left > 0);
      this.head = 0;
      this.dead = 0;
    }
  }
}

/** Consecutive deliveries that were settled together. */
export interface SettledRun {
  readonly origin: DeliveryOrigin;
  readonly tag: number;
  readonly first: number;
  readonly last: number;
}
