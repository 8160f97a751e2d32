export const QUERY_OVERDUE = 'the data has changed, and the query has not delivered it within 5 seconds';

/** A new subscriber or a command that waits for a run of a query. */
export interface Waiter {
  /** False once its request has ended. */
  isWanted(): boolean;
  done(): void;
  /** Whether it only passes the result on, so that the provider need not hurry. */
  readonly isBackground?: boolean;
  /** Called when the wait has become long enough to need an explanation. */
  overdue?(): void;
}

interface Entry {
  readonly token: number;
  readonly waiter: Waiter;
}

/** The first sweep for ended requests happens at this number of keys. */
const FIRST_SWEEP = 64;

/**
 * The waiters of one query. A key has at most two, so their number is bounded by that of the subscriptions. The second
 * one is replaced, and must therefore also do the work of the waiters that it replaces.
 */
export class Waiters {
  private readonly byKey = new Map<string, Entry[]>();
  private sweepAt = FIRST_SWEEP;

  add(key: string, token: number, waiter: Waiter): void {
    const entries = this.byKey.getOrInsert(key, []);
    entries[Math.min(entries.length, 1)] = { token, waiter };
    if (this.byKey.size < this.sweepAt) return;
    for (const [each, list] of this.byKey) if (!list.at(-1)!.waiter.isWanted()) this.byKey.delete(each);
    this.sweepAt = Math.max(FIRST_SWEEP, 2 * this.byKey.size);
  }

  release(upTo: number): void {
    const due: Entry[] = [];
    for (const [key, entries] of this.byKey) {
      while (entries.length > 0 && entries[0]!.token <= upTo) due.push(entries.shift()!);
      if (entries.length === 0) this.byKey.delete(key);
    }
    for (const { waiter } of due) if (waiter.isWanted()) waiter.done();
  }

  reportOverdue(): void {
    for (const entries of this.byKey.values())
      for (const { waiter } of entries) if (waiter.isWanted()) waiter.overdue?.();
  }
}
