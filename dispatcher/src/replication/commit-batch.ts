import type { Commit } from '../queues/storage/store.js';

/** Merges consecutive commits into one with the same effect, so that a standby flushes less often than the home. */
export class CommitBatch implements Commit {
  readonly append: Commit['append'][number][] = [];
  readonly put = new Map<string, Uint8Array | null>();
  readonly trim: Commit['trim'][number][] = [];
  readonly drop: number[] = [];
  readonly free: Required<Commit>['free'][number][] = [];
  readonly cut: Required<Commit>['cut'][number][] = [];
  readonly split: Required<Commit>['split'][number][] = [];
  /** The last appended sequence number of each queue. */
  private readonly ends = new Map<number, number>();
  /** For each queue with deletions, the highest sequence number that they could affect. */
  private readonly deleted = new Map<number, number>();

  /**
   * Whether a commit can be added. A store applies all appends before all deletions, so a new chunk must be out of the
   * reach of earlier deletions, and must be valid without them.
   */
  accepts({ append }: Commit): boolean {
    return append.every(({ queue, first }) => {
      const deleted = this.deleted.get(queue);
      return deleted === undefined || (first > deleted && this.ends.get(queue) === first - 1);
    });
  }

  add({ append, put, trim, drop, free, cut, split }: Required<Commit>): void {
    for (const chunk of append) {
      this.append.push(chunk);
      this.ends.set(chunk.queue, chunk.last);
    }
    for (const [key, value] of put) this.put.set(key, value);
    for (const each of trim) {
      this.trim.push(each);
      this.deleted.set(each.queue, Math.max(each.upTo, this.deleted.get(each.queue) ?? 0));
    }
    for (const each of free) {
      this.free.push(each);
      this.deleted.set(each.queue, Number.POSITIVE_INFINITY);
    }
    for (const each of cut) {
      this.cut.push(each);
      this.deleted.set(each.queue, Number.POSITIVE_INFINITY);
    }
    for (const each of split) this.split.push(each);
    for (const queue of drop) {
      this.drop.push(queue);
      this.deleted.set(queue, Number.POSITIVE_INFINITY);
    }
  }
}
