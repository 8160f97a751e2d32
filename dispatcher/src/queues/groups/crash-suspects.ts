import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { isReserved } from './retry-bypass.js';

/** Maximum number of suspects per group. Further messages get an ordinary last attempt. */
const MAX_SUSPECTS = 1024;
/** A single crash is no sign of a fatal job, and must not cost the consumers their concurrency. */
const MIN_FAILURES = 2;

/**
 * The messages that were running together when their consumer crashed, and that have one attempt left. Each gets that
 * attempt alone on a consumer, so that only the job that causes the crash is dead-lettered.
 */
export class CrashSuspects {
  private readonly sequences = new Set<number>();

  constructor(private readonly group: Group) {}

  /** Called after the failed attempts of a lost consumer's started messages have been counted. */
  crashed(begun: readonly Range[]): void {
    const { group, sequences } = this;
    for (const sequence of sequences) if (group.isDone(sequence)) sequences.delete(sequence);
    if (begun.length === 1 && begun[0]!.first === begun[0]!.last) return;
    for (const { first, last } of begun) {
      for (let sequence = first; sequence <= last && sequences.size < MAX_SUSPECTS; sequence++) {
        const count = group.states.countOf(sequence);
        if (count >= MIN_FAILURES && isReserved(group, count)) sequences.add(sequence);
      }
    }
  }

  has(sequence: number): boolean {
    return this.sequences.has(sequence);
  }
}
