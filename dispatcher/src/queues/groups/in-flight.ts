import type { Range } from '../ranges.js';
import { RunList } from '../run-list.js';

/** Consecutive messages that were delivered one behind the other. */
interface DeliveredRun extends Range {
  first: number;
  last: number;
  /** The deliveries of a member are numbered from 1 on: this is the number of the first. */
  number: number;
  /** When they are taken back. Those that no handler has begun with have none. */
  deadline: number;
}

/** What a member has no more. A delivery counts if a handler has begun with the message. */
export interface TakenBack {
  readonly begun: readonly Range[];
  readonly buffered: readonly Range[];
}

/** With more runs of messages in flight than this, their time begins when it is their turn. */
const MAX_RESTARTED = 256;

const NOTHING: TakenBack = Object.freeze({ begun: [], buffered: [] });

/**
 * Messages that were delivered to one member and are not acknowledged yet. Handlers are busy with the first of them, or
 * about to begin; the others are buffered at the consumer, in the order in which they were delivered.
 */
export class InFlight {
  /** By sequence. */
  private readonly begun = new RunList<DeliveredRun>();
  private begunCount = 0;
  /** In the order of their delivery. */
  private buffered: DeliveredRun[] = [];
  /** Number of messages. */
  size = 0;
  /** Number of the last delivery. */
  private delivered = 0;
  /** The last delivery that a handler has begun with, as the consumer says. */
  private reported: number;
  /** Handlers that may still be busy with messages that were taken back. */
  private late = 0;
  /** When what a busy consumer has buffered is taken back. */
  private bufferedDeadline = Number.POSITIVE_INFINITY;

  constructor(
    /** How many messages the consumer handles at once. 0: it does not say, and each delivery counts as begun. */
    private readonly concurrency = 0,
  ) {
    this.reported = concurrency === 0 ? Number.POSITIVE_INFINITY : 0;
  }

  /** Messages that no handler has begun with. */
  get bufferedCount(): number {
    return this.size - this.begunCount;
  }

  /** Whether all handlers of the consumer are over their time. */
  get isStuck(): boolean {
    return this.concurrency > 0 && this.late >= this.concurrency;
  }

  /** `deadline`: when a message is taken back that a handler begins with now. */
  add(first: number, last: number, deadline: number): void {
    const number = this.delivered + 1;
    this.delivered += last - first + 1;
    this.size += last - first + 1;
    if (this.concurrency === 0) {
      this.insert({ first, last, number, deadline });
      return;
    }
    if (this.isStuck) this.bufferedDeadline = deadline;
    const before = this.buffered[this.buffered.length - 1];
    if (before !== undefined && before.last === first - 1) before.last = last;
    else this.buffered.push({ first, last, number, deadline: Number.POSITIVE_INFINITY });
    this.beginNext(deadline);
  }

  /** A consumer handles so many messages at once, so the first ones have their turn, and their time begins. */
  private beginNext(deadline: number): void {
    while (this.buffered.length > 0 && this.begunCount + this.late < this.concurrency) {
      this.beginUpTo(this.buffered[0]!.number + this.concurrency - this.begunCount - this.late - 1, deadline);
    }
  }

  /** The consumer says that handlers have begun with the first `number` messages that were delivered to it. */
  begin(number: number, deadline: number): void {
    // one that begins with another message had a free handler
    if (number > this.reported) {
      this.late = Math.min(this.late, this.concurrency - 1);
      if (this.begun.size <= MAX_RESTARTED) this.restart(number, deadline);
    }
    this.reported = Math.max(this.reported, number);
    this.beginUpTo(number, deadline);
    if (!this.isStuck) this.bufferedDeadline = Number.POSITIVE_INFINITY;
    this.beginNext(deadline);
  }

  /** The time of messages whose turn it was begins with the handler, which may have come a little later. */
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
   * Removes the messages of a range. Returns, in order, the parts of it that were in flight. `received`: how many messages
   * the consumer had received when it said so; what was delivered later is not meant.
   */
  take(first: number, last: number, received: number, deadline: number): Range[] {
    const taken = this.takeRuns(first, last, received, deadline);
    // a handler that was late has ended
    if (taken.length === 0 && this.late > 0) this.late--;
    this.beginNext(deadline);
    return taken;
  }

  /** As `take`, and gives the messages that were in flight another deadline. */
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
    for (let run = begun.seek(first); run !== undefined && run.first <= last; ) {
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

  /** Handlers begin in order: one that is done with a message has begun with all that were delivered before it. */
  private beginWith(first: number, last: number, received: number, deadline: number): void {
    let number = 0;
    for (const run of this.buffered) {
      if (run.first <= last && run.last >= first) number = run.number + Math.min(last, run.last) - run.first;
    }
    this.beginUpTo(Math.min(number, received), deadline);
  }

  /**
   * Removes the messages whose deadline has passed. Where there is one, the consumer is too slow for those that it has
   * buffered, too.
   */
  takeDue(now: number): TakenBack {
    const due = [...this.begun].filter(({ deadline }) => deadline <= now);
    if (due.length === 0 && this.bufferedDeadline > now) return NOTHING;
    for (const { first } of due) {
      this.begun.seek(first);
      this.begun.remove();
    }
    const count = countOf(due);
    this.begunCount -= count;
    this.late = Math.min(this.concurrency, this.late + Math.max(1, count));
    return this.takeBack(due, this.reported);
  }

  /** `lost`: the consumer is gone without a word, so a handler may have begun with the messages whose turn it was. */
  takeAll(lost: boolean): TakenBack {
    const begun = this.begun.takeAll();
    this.begunCount = 0;
    return this.takeBack(begun, lost ? Number.POSITIVE_INFINITY : this.reported);
  }

  /** Adds what is buffered to these runs. Those up to the delivery `last` count. */
  private takeBack(runs: readonly DeliveredRun[], last: number): TakenBack {
    const { buffered } = this;
    this.buffered = [];
    this.bufferedDeadline = Number.POSITIVE_INFINITY;
    this.size -= countOf(runs) + countOf(buffered);
    return { begun: begunOf(runs, last), buffered: [...restOf(runs, last), ...buffered] };
  }

  get earliestDeadline(): number {
    let earliest = this.bufferedDeadline;
    for (const { deadline } of this.begun) earliest = Math.min(earliest, deadline);
    return earliest;
  }

  /** Messages that a handler has begun with, by sequence. */
  begunRanges(): Iterable<Range> {
    return this.reported === Number.POSITIVE_INFINITY ? this.begun : begunOf([...this.begun], this.reported);
  }

  *all(): Generator<Range> {
    yield* this.begun;
    yield* this.buffered;
  }
}

/** The part of these runs up to a delivery. */
function begunOf(runs: readonly DeliveredRun[], delivery: number): readonly Range[] {
  if (delivery === Number.POSITIVE_INFINITY) return runs;
  const begun: Range[] = [];
  for (const { first, last, number } of runs) {
    const end = Math.min(last, first + delivery - number);
    if (end >= first) begun.push({ first, last: end });
  }
  return begun;
}

/** The part of these runs behind a delivery. */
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
