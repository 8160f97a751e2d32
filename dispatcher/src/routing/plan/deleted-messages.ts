import { deadLetterCodeOf } from '../../options/dead-letter-codes.js';
import type { Queue, QueueOptions } from '../../queues/index.js';
import type { Range } from '../../queues/ranges.js';
import { timesOf } from '../../queues/storage/stored-message.js';

/** The stored messages that new options of a queue delete. */
export interface Deletion {
  /** The options that are stricter than before, and that stored messages exceed. */
  readonly limits: readonly string[];
  readonly count: number;
  /** False if the count rests on sizes, which are tracked per chunk, or on messages that were not read. */
  readonly isExact: boolean;
}

type Limits = ReturnType<typeof limitsOf>;
type AgeLimit = 'maxAge' | 'messageTtl' | 'retain';

const NO_LIMIT = Number.POSITIVE_INFINITY;
const orUnlimited = (limit = 0) => limit || NO_LIMIT;

export const isSizeLimit = (name: string): boolean => name === 'maxMessages' || name === 'maxBytes';

/** The latest measurement of each queue, with the options that it applies to. */
const measured = new WeakMap<Queue, { readonly options: QueueOptions; readonly deletion: Deletion | undefined }>();

/** Reads the messages that may exceed stricter age limits, so that `deletionOf` is exact for this object of options. */
export async function measureDeletion(queue: Queue, options: QueueOptions): Promise<void> {
  const tally = Tally.of(queue, options);
  await tally?.readAges();
  if (tally !== undefined) measured.set(queue, { options, deletion: tally.result() });
}

/** Whether new options delete messages of the queue if these are old enough. */
export const mayDelete = (queue: Queue, options: QueueOptions): boolean => Tally.of(queue, options) !== undefined;

/** Returns what new options delete, if anything. Without a measurement, it assumes that the messages have any age. */
export function deletionOf(queue: Queue, options: QueueOptions): Deletion | undefined {
  const known = measured.get(queue);
  if (known?.options === options && mayDelete(queue, options)) return known.deletion;
  const tally = Tally.of(queue, options);
  tally?.assumeAnyAge();
  return tally?.result();
}

function limitsOf({ maxMessages, maxBytes, maxAge, messageTtl, retain, maxDeliveries, deadLetter }: QueueOptions) {
  return {
    maxMessages: orUnlimited(maxMessages),
    maxBytes: orUnlimited(maxBytes),
    maxAge: orUnlimited(maxAge),
    messageTtl: orUnlimited(messageTtl),
    retain,
    maxDeliveries: orUnlimited(deadLetter === 'drop' ? maxDeliveries : 0),
  };
}

const sizeOf = (ranges: Iterable<Range>) => [...ranges].reduce((sum, { first, last }) => sum + last - first + 1, 0);

/** Counts each message once, even if it exceeds several limits. */
class Tally {
  private readonly exceeded = new Set<string>();
  private count = 0;
  private isExact = true;
  /** The size limits delete the consumed messages up to one sequence number, and only then unfinished ones. */
  private readonly overflowEnd = { consumed: 0, unfinished: 0 };
  private readonly failed = new Set<number>();

  /** Returns undefined if the queue is empty or no limit becomes stricter. */
  static of(queue: Queue, options: QueueOptions): Tally | undefined {
    if (queue.depth === 0) return undefined;
    const [before, after] = [limitsOf(queue.options), limitsOf(options)];
    // Expired messages wait for the first consumer group, and for room in the dead letter queue.
    const dropsExpired = deadLetterCodeOf(queue.options) !== 0 && deadLetterCodeOf(options) === 0;
    if (dropsExpired) before.messageTtl = NO_LIMIT;
    const dropsUnfinished = options.full === 'dropOldest';
    for (const name of ['maxMessages', 'maxBytes'] as const) {
      if (dropsUnfinished && queue.options.full !== 'dropOldest') before[name] = NO_LIMIT;
      if (!dropsUnfinished && queue.options.retain === 0) after[name] = NO_LIMIT;
    }
    const names = Object.keys(after) as (keyof Limits)[];
    for (const name of names) if (after[name] >= before[name]) after[name] = NO_LIMIT;
    const isStricter = dropsExpired || names.some((name) => after[name] !== NO_LIMIT);
    return isStricter ? new Tally(queue, after, dropsUnfinished, dropsExpired) : undefined;
  }

  /**
   * @param limits The limits that become stricter. The others are infinite.
   * @param dropsExpired Whether the queue loses its dead letter queue, so that a message's own TTL deletes it.
   */
  private constructor(
    private readonly queue: Queue,
    private readonly limits: Limits,
    private readonly dropsUnfinished: boolean,
    private readonly dropsExpired: boolean,
  ) {}

  private stored(upTo = this.queue.last): Range[] {
    return [...this.queue.removed.holes(this.queue.floor + 1, upTo)];
  }

  private consumedCount(): number {
    return sizeOf(this.queue.groupSet.settledIn(this.stored()));
  }

  private isConsumed(sequence: number): boolean {
    // A queue without named groups keeps its messages for future ones.
    if (this.queue.groups.size === 0) return false;
    for (const group of this.queue.allGroups()) if (!group.isDone(sequence)) return false;
    return true;
  }

  private overflows(sequence: number): boolean {
    return sequence <= this.overflowEnd[this.isConsumed(sequence) ? 'consumed' : 'unfinished'];
  }

  /** Counts the messages that exceed a limit other than an age. */
  private begin(): void {
    const { queue, limits } = this;
    const excess = {
      maxMessages: queue.depth - limits.maxMessages,
      maxBytes: sizeOf(this.stored(queue.chunkSizes.endToFit(limits.maxBytes))),
    };
    this.overflow(Math.max(excess.maxMessages, excess.maxBytes));
    if (this.count > 0) {
      for (const [name, count] of Object.entries(excess)) if (count > 0) this.exceeded.add(name);
      this.isExact = excess.maxBytes === 0;
    }
    if (limits.maxDeliveries === NO_LIMIT) return;
    for (const { position, next, states } of queue.groups.values()) {
      for (let sequence = position + 1; sequence < next; sequence++)
        if (states.countOf(sequence) >= limits.maxDeliveries && !states.isSettled(sequence)) this.failed.add(sequence);
    }
    if (this.failed.size > 0) this.exceeded.add('maxDeliveries');
  }

  private overflow(excess: number): void {
    const { queue, overflowEnd } = this;
    for (const { first, last } of excess > 0 ? queue.groupSet.settledIn(this.stored()) : []) {
      if (this.count === excess) return;
      overflowEnd.consumed = Math.min(last, first + excess - this.count - 1);
      this.count += overflowEnd.consumed - first + 1;
    }
    overflowEnd.unfinished = queue.floor;
    while (this.dropsUnfinished && this.count < excess) {
      overflowEnd.unfinished = queue.firstFrom(overflowEnd.unfinished + 1);
      if (!this.isConsumed(overflowEnd.unfinished)) this.count++;
    }
  }

  assumeAnyAge(): void {
    this.begin();
    this.addUnread();
  }

  private addUnread(): void {
    const { queue, limits } = this;
    const consumed = this.consumedCount();
    const affected = { maxAge: queue.depth, messageTtl: queue.depth - consumed, retain: consumed };
    for (const [name, count] of Object.entries(affected)) {
      if (limits[name as AgeLimit] === NO_LIMIT || count === 0) continue;
      this.exceeded.add(name);
      this.count += count;
      this.isExact = false;
    }
    for (const group of this.dropsExpired ? queue.groups.values() : []) {
      for (const sequence of group.pendingDeadLetters > 0 ? group.deadLetterer.expired() : []) {
        if (group.isDone(sequence)) continue;
        this.exceeded.add('deadLetter');
        this.failed.add(sequence);
        this.isExact = false;
      }
    }
  }

  /** Reads the messages up to the first one that is too young for every limit. A message's own TTL can have any length. */
  async readAges(): Promise<void> {
    this.begin();
    const { queue, limits } = this;
    const now = queue.time();
    const youngest = this.dropsExpired ? NO_LIMIT : now - Math.min(limits.maxAge, limits.messageTtl, limits.retain);
    if (youngest === Number.NEGATIVE_INFINITY) return;
    try {
      let sequence = 0;
      for (let chunk = await queue.chunks.loadOldest(); chunk; chunk = await queue.chunks.loadOldest(chunk.last + 1)) {
        sequence = queue.firstFrom(Math.max(sequence, chunk.first, queue.floor + 1));
        for (; sequence <= chunk.last; sequence = queue.firstFrom(sequence + 1)) {
          const { stored, due, expires } = timesOf(chunk.bytes, chunk.offsetOf(sequence), 0, now);
          if (stored > youngest) return;
          this.addAged(sequence, now - stored, now - due, expires <= now);
        }
      }
    } catch {
      this.addUnread();
    }
  }

  private addAged(sequence: number, sinceStored: number, sinceDue: number, isExpired: boolean): void {
    const { limits } = this;
    const isConsumed = this.isConsumed(sequence);
    const [name, age] = isConsumed ? (['retain', sinceStored] as const) : (['messageTtl', sinceDue] as const);
    const byOwnTtl = this.dropsExpired && isExpired && !isConsumed ? 'deadLetter' : undefined;
    const limit = sinceDue >= limits.maxAge ? 'maxAge' : age >= limits[name] ? name : byOwnTtl;
    if (limit === undefined) return;
    this.exceeded.add(limit);
    this.failed.delete(sequence);
    if (!this.overflows(sequence)) this.count++;
  }

  result(): Deletion | undefined {
    if (this.exceeded.size === 0) return undefined;
    const failed = [...this.failed].filter((sequence) => !this.overflows(sequence)).length;
    const count = Math.min(this.queue.depth, this.count + failed);
    return { limits: [...this.exceeded], count, isExact: this.isExact };
  }
}
