import type { Range } from '../ranges.js';
import { RunList } from '../run-list.js';
import { InferredProgress } from './inferred-progress.js';

/** Messages with consecutive sequence numbers that were delivered consecutively to one consumer. */
interface DeliveredRun extends Range {
  first: number;
  last: number;
  /** Delivery number of the first message. The deliveries to each consumer are numbered from 1. */
  number: number;
  /** Acknowledgement deadline of the messages. Infinity until a handler starts on them. */
  deadline: number;
}

/**
 * Unacknowledged messages taken back from a consumer. A delivery counts as a failed attempt only if a handler had
 * started on the message.
 */
export interface Reclaimed {
  readonly begun: readonly Range[];
  readonly buffered: readonly Range[];
}

/**
 * When a handler starts on a message, the message's acknowledgement timeout is restarted. Restarts are skipped while
 * more than this many message ranges are in flight.
 */
const MAX_RESTARTED = 256;

/** Number of inferred restarts of the timeout that may be pending, in addition to one per range in flight. */
const MAX_PENDING_RESTARTS = 64;

const NOTHING: Reclaimed = Object.freeze({ begun: [], buffered: [] });

/**
 * Tracks one consumer's unacknowledged messages. The earliest deliveries are being handled and have an acknowledgement
 * deadline. The rest wait in the consumer's buffer, in delivery order.
 */
export class InFlight {
  /** Messages that a handler has started or is about to start, ordered by sequence number. */
  private readonly begun = new RunList<DeliveredRun>();
  private begunCount = 0;
  /** Messages buffered at the consumer, in delivery order. */
  private buffered: DeliveredRun[] = [];
  /** Number of unacknowledged messages. */
  size = 0;
  private delivered = 0;
  /** Delivery number of the last message that the consumer has reported as started. */
  private reported: number;
  /** Number of handlers that may still be working on messages that have timed out. */
  private late = 0;
  /** The highest settled delivery number, if progress is inferred. The consumer has started all deliveries before it. */
  private settledUpTo = 0;
  /** Created on first use, because a queue may have no timeout. */
  private inferred: InferredProgress | undefined = undefined;

  constructor(
    /**
     * Number of messages that the consumer handles concurrently. If 0 (unknown), the acknowledgement timeout of every
     * message starts on delivery.
     */
    readonly concurrency = 0,
    /** Whether the consumer, whose concurrency is unknown, prefetches messages. See `InferredProgress`. */
    private readonly infersProgress = false,
  ) {
    this.reported = concurrency === 0 ? Number.POSITIVE_INFINITY : 0;
  }

  /** Number of in-flight messages that no handler has started. */
  get bufferedCount(): number {
    return this.size - this.begunCount;
  }

  /** Like `bufferedCount`. Of a consumer that does not report its progress, only one message is known to be started. */
  get prefetchedCount(): number {
    return this.concurrency === 0 ? Math.max(0, this.size - 1) : this.bufferedCount;
  }

  /** Delivery number of the most recent delivery. */
  get lastNumber(): number {
    return this.delivered;
  }

  /** Delivery number of the last message reported as started. Infinity if the consumer does not report its progress. */
  get lastStarted(): number {
    return this.reported;
  }

  /** Delivery number of the oldest message that no handler has started, or Infinity if there is none. */
  get firstBufferedNumber(): number {
    return this.buffered[0]?.number ?? Number.POSITIVE_INFINITY;
  }

  /** The messages that a handler has started or is about to start. */
  get running(): Iterable<Range> {
    return this.begun;
  }

  /** The messages that wait for a free handler, in delivery order. */
  get bufferedRanges(): readonly Range[] {
    return this.buffered;
  }

  /** Returns the messages that the consumer has not reported as started. Empty if it does not report its progress. */
  unstarted(): readonly Range[] {
    if (this.reported >= this.delivered) return [];
    return [...restOf([...this.begun], this.reported), ...this.buffered];
  }

  get hasUnstarted(): boolean {
    return this.buffered.length > 0 || this.unstarted().length > 0;
  }

  /** Whether the consumer could start another message at once. */
  get hasFreeHandler(): boolean {
    return this.size + this.late < Math.max(1, this.concurrency);
  }

  /** Number of further messages that the consumer could start at once. Infinity if its concurrency is unknown. */
  get freeHandlers(): number {
    return this.concurrency === 0 ? Number.POSITIVE_INFINITY : Math.max(0, this.concurrency - this.size - this.late);
  }

  /** Whether all of the consumer's handlers have exceeded the acknowledgement timeout. */
  get isStuck(): boolean {
    return this.concurrency > 0 && this.late >= this.concurrency;
  }

  /** Records a delivery. `deadline` applies to the messages that a handler can start right away. */
  add(first: number, last: number, deadline: number): void {
    const number = this.delivered + 1;
    this.delivered += last - first + 1;
    this.size += last - first + 1;
    if (this.concurrency === 0) {
      this.insert({ first, last, number, deadline });
      return;
    }
    const before = this.buffered[this.buffered.length - 1];
    if (before !== undefined && before.last === first - 1) before.last = last;
    else this.buffered.push({ first, last, number, deadline: Number.POSITIVE_INFINITY });
    this.beginNext(deadline);
  }

  /** Starts the acknowledgement timeout of buffered messages for which the consumer has a free handler. */
  private beginNext(deadline: number): void {
    while (this.buffered.length > 0 && this.begunCount + this.late < this.concurrency) {
      this.beginUpTo(this.buffered[0]!.number + this.concurrency - this.begunCount - this.late - 1, deadline);
    }
  }

  /**
   * Records the consumer's report of how many of its deliveries have been passed to a handler.
   * @param idle Number of handlers that wait for a message, or 0 if the consumer has not reported it.
   */
  begin(number: number, deadline: number, idle = 0): void {
    const hasStarted = number > this.reported;
    if (hasStarted && this.begun.size <= MAX_RESTARTED) this.restart(number, deadline);
    this.reported = Math.max(this.reported, number);
    this.beginUpTo(number, deadline);
    if (this.late > 0) {
      // A handler that is idle or has started another message has finished the one that timed out.
      const recovered = Math.max(hasStarted ? 1 : 0, idle + countOf([...this.begunRanges()]));
      this.late = Math.max(0, Math.min(this.late, this.concurrency - recovered));
    }
    this.beginNext(deadline);
  }

  /**
   * Restarts the acknowledgement timeout of messages when the consumer reports that their handlers have started. The
   * handlers may have started later than the dispatcher assumed.
   */
  private restart(number: number, deadline: number): void {
    const restarted: Range[] = [];
    for (const run of this.begun) {
      const first = Math.max(run.first, run.first + this.reported + 1 - run.number);
      const last = Math.min(run.last, run.first + number - run.number);
      if (first <= last) restarted.push({ first, last });
    }
    for (const { first, last } of restarted) this.extend(first, last, Number.POSITIVE_INFINITY, deadline);
  }

  private beginUpTo(number: number, deadline: number): void {
    const { buffered } = this;
    while (buffered.length > 0 && buffered[0]!.number <= number) {
      const run = buffered[0]!;
      const last = Math.min(run.last, run.first + number - run.number);
      if (last === run.last) buffered.shift();
      else buffered[0] = { ...run, first: last + 1, number: number + 1 };
      this.insert({ first: run.first, last, number: run.number, deadline });
    }
  }

  private insert(run: DeliveredRun): void {
    const { first, last, number, deadline } = run;
    this.begunCount += last - first + 1;
    this.begun.seek(first);
    const { before } = this.begun;
    const joins = before !== undefined && before.last === first - 1 && before.deadline === deadline;
    if (joins && before.number + first - before.first === number) before.last = last;
    else this.begun.insert(run);
  }

  /**
   * Removes a range of messages and returns the parts that were in flight, in order.
   * @param received Number of deliveries that the consumer had received. Later deliveries are not affected.
   */
  take(first: number, last: number, received: number, deadline: number): Range[] {
    const taken = this.takeRuns(first, last, received, deadline);
    // If an acknowledgement matches no in-flight message, it comes from a handler that had timed out. That handler is
    // now free again.
    if (taken.length === 0 && this.late > 0) this.late--;
    if (this.infersProgress) this.inferProgress(taken, deadline);
    this.beginNext(deadline);
    return taken;
  }

  private inferProgress(settled: readonly DeliveredRun[], deadline: number): void {
    for (const { first, last, number } of settled) this.settledUpTo = Math.max(this.settledUpTo, number + last - first);
    if (deadline === Number.POSITIVE_INFINITY) return;
    this.inferred ??= new InferredProgress();
    const { inferred, begun } = this;
    // A late settlement shows that the consumer is still working through earlier deliveries.
    if (settled.length === 0) inferred.settled(0, deadline);
    for (const { number } of settled) inferred.settled(number, deadline);
    if (inferred.size > MAX_PENDING_RESTARTS + begun.size) inferred.apply(begun);
  }

  /** Sets a new deadline for the in-flight messages of a range, and returns those messages. */
  extend(first: number, last: number, received: number, deadline: number): Range[] {
    const taken = this.takeRuns(first, last, received, deadline);
    for (const run of taken) {
      this.size += run.last - run.first + 1;
      this.insert({ ...run, deadline });
    }
    return taken;
  }

  private takeRuns(first: number, last: number, received: number, deadline: number): DeliveredRun[] {
    const taken = this.takeBegun(first, last, received);
    if (this.buffered.length === 0 || countOf(taken) === last - first + 1) return taken;
    this.beginWith(first, last, received, deadline);
    return [...taken, ...this.takeBegun(first, last, received)].sort((one, other) => one.first - other.first);
  }

  private takeBegun(first: number, last: number, received: number): DeliveredRun[] {
    const taken: DeliveredRun[] = [];
    const { begun } = this;
    for (let run = begun.seek(first); run !== undefined && run.first <= last;) {
      const from = Math.max(first, run.first);
      const to = Math.min(last, run.last, run.first + received - run.number);
      if (to < from) {
        run = begun.next();
        continue;
      }
      taken.push({ ...run, first: from, last: to, number: run.number + from - run.first });
      this.size -= to - from + 1;
      this.begunCount -= to - from + 1;
      if (from === run.first && to === run.last) {
        run = begun.remove();
        continue;
      }
      if (from > run.first && to < run.last) begun.insert({ ...run, last: from - 1 });
      if (to < run.last) {
        run.number += to + 1 - run.first;
        run.first = to + 1;
      } else run.last = from - 1;
      run = begun.next();
    }
    return taken;
  }

  /**
   * Starts the acknowledgement timeout of all deliveries that precede an acknowledged message. Handlers start in
   * delivery order, so those deliveries must have reached a handler.
   */
  private beginWith(first: number, last: number, received: number, deadline: number): void {
    let number = 0;
    for (const run of this.buffered) {
      if (run.first <= last && run.last >= first) number = run.number + Math.min(last, run.last) - run.first;
    }
    this.beginUpTo(Math.min(number, received), deadline);
  }

  /**
   * Removes and returns the messages whose acknowledgement timeout has expired. After a timeout, the messages that wait
   * in the consumer's buffer are taken back too.
   * @param keepUntil Set if no other consumer could take those messages over. A consumer that cannot drop them then keeps
   * them until this deadline, because it would otherwise process them twice.
   */
  takeDue(now: number, keepUntil?: number): Reclaimed {
    this.inferred?.apply(this.begun);
    const due = [...this.begun].filter(({ deadline }) => deadline <= now);
    if (due.length === 0) return NOTHING;
    if (this.infersProgress) return this.takeInferred(due, keepUntil);
    for (const { first } of due) {
      this.begun.seek(first);
      this.begun.remove();
    }
    const count = countOf(due);
    this.begunCount -= count;
    this.late = Math.min(this.concurrency, this.late + count);
    return this.reclaim(due, this.reported);
  }

  /** Only the oldest delivery, and those that a later one has overtaken, are known to have been started. */
  private get inferredStart(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const { number } of this.begun) oldest = Math.min(oldest, number);
    return Math.max(oldest, this.settledUpTo);
  }

  private takeInferred(due: readonly DeliveredRun[], keepUntil: number | undefined): Reclaimed {
    const started = this.inferredStart;
    const [begun, buffered] = [begunOf(due, started), restOf(due, started)];
    for (const { first, last } of begun) this.takeBegun(first, last, Number.POSITIVE_INFINITY);
    for (const { first, last } of buffered) {
      if (keepUntil === undefined) this.takeBegun(first, last, Number.POSITIVE_INFINITY);
      else this.extend(first, last, Number.POSITIVE_INFINITY, keepUntil);
    }
    return { begun, buffered: keepUntil === undefined ? buffered : [] };
  }

  /**
   * Takes back all unacknowledged messages. If a consumer that reports its progress disconnected abruptly, every
   * message that a handler could have started counts as a failed delivery attempt.
   */
  takeAll(lost: boolean): Reclaimed {
    const started = this.infersProgress ? this.inferredStart : lost ? Number.POSITIVE_INFINITY : this.reported;
    const begun = this.begun.takeAll();
    this.begunCount = 0;
    return this.reclaim(begun, started);
  }

  /**
   * Takes the given messages and all prefetched messages back from the consumer. Deliveries with a delivery number up
   * to `last` count as failed attempts.
   */
  private reclaim(runs: readonly DeliveredRun[], last: number): Reclaimed {
    const { buffered } = this;
    this.buffered = [];
    this.size -= countOf(runs) + countOf(buffered);
    return { begun: begunOf(runs, last), buffered: [...restOf(runs, last), ...buffered] };
  }

  /**
   * Removes and returns messages that the consumer hands back.
   * @param lastRedelivery Deliveries with a higher number were first deliveries, and are returned as `fresh`.
   */
  takeUnstarted(
    ranges: readonly Range[],
    received: number,
    lastRedelivery: number,
    deadline: number,
  ): { fresh: readonly Range[]; others: readonly Range[] } {
    const runs = ranges.flatMap(({ first, last }) => this.takeRuns(first, last, received, deadline));
    this.beginNext(deadline);
    return { fresh: restOf(runs, lastRedelivery), others: begunOf(runs, lastRedelivery) };
  }

  get earliestDeadline(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { deadline } of this.begun) earliest = Math.min(earliest, deadline);
    return earliest;
  }

  /** Returns the messages that a handler has started, ordered by sequence number. */
  begunRanges(): Iterable<Range> {
    return this.reported === Number.POSITIVE_INFINITY ? this.begun : begunOf([...this.begun], this.reported);
  }

  *all(): Generator<Range> {
    yield* this.begun;
    yield* this.buffered;
  }
}

/** Returns the sequence number ranges of the messages whose delivery number is at most `delivery`. */
function begunOf(runs: readonly DeliveredRun[], delivery: number): readonly Range[] {
  if (delivery === Number.POSITIVE_INFINITY) return runs;
  const begun: Range[] = [];
  for (const { first, last, number } of runs) {
    const end = Math.min(last, first + delivery - number);
    if (end >= first) begun.push({ first, last: end });
  }
  return begun;
}

/** Returns the sequence number ranges of the messages whose delivery number is above `delivery`. */
function restOf(runs: readonly DeliveredRun[], delivery: number): readonly Range[] {
  const rest: Range[] = [];
  for (const { first, last, number } of runs) {
    const start = Math.max(first, first + delivery + 1 - number);
    if (start <= last) rest.push({ first: start, last });
  }
  return rest;
}

function countOf(ranges: readonly Range[]): number {
  let count = 0;
  for (const { first, last } of ranges) count += last - first + 1;
  return count;
}
