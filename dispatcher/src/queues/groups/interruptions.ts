import type { Range } from '../ranges.js';
import type { Group } from './group.js';

/**
 * Maximum number of messages whose interrupted deliveries are counted. Every commit of the group writes the counts.
 * @limit Unfinished jobs per group that a shutdown has interrupted | {count} | Further ones are redelivered without a
 * higher delivery count.
 */
const MAX_INTERRUPTED = 1024;

/** Counts the deliveries that a shutdown, crash or operator has interrupted. They raise the delivery count, but have not failed. */
export class Interruptions {
  private counts: Map<number, number> | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** Counts one interruption for each of these started messages. */
  addAll(begun: readonly Range[]): void {
    const { group } = this;
    for (const { first, last } of begun) {
      for (let sequence = first; sequence <= Math.min(last, group.next - 1); sequence++) {
        if (!group.isDone(sequence)) this.add(sequence, 1);
      }
    }
  }

  add(sequence: number, count: number): void {
    this.counts ??= new Map();
    const before = this.countOf(sequence);
    if (before > 0 || this.counts.size < MAX_INTERRUPTED) this.counts.set(sequence, before + count);
  }

  countOf(sequence: number): number {
    return this.counts?.get(sequence) ?? 0;
  }

  /** Forgets the interruptions of finished messages, and returns the others. */
  unfinished(): ReadonlyMap<number, number> | undefined {
    const { counts, group } = this;
    if (counts === undefined) return undefined;
    for (const sequence of counts.keys()) if (group.isDone(sequence)) counts.delete(sequence);
    if (counts.size === 0) this.counts = undefined;
    return this.counts;
  }
}
