import { Ranges } from '../../queues/index.js';

/** Writes `basic.ack` or `basic.nack`. */
type WriteConfirm = (tag: number, multiple: boolean, taken: boolean) => void;

/** Publishes that became known together, from `first` on. */
interface ConfirmedRun {
  readonly first: number;
  count: number;
  readonly taken: boolean;
}

/**
 * Tells a client what became of its publishes, with few frames: an unbroken beginning takes one. What is ahead of it is told one
 * by one, as `multiple` would speak for those before, too.
 */
export class Confirms {
  private pending: ConfirmedRun[] = [];
  /** Everything up to here was told. */
  private notified = 0;
  /** What was told ahead of that. */
  private readonly ahead = new Ranges();

  /** Returns whether it is the first one since the last `flush`. */
  add(first: number, count: number, taken: boolean): boolean {
    const last = this.pending[this.pending.length - 1];
    if (last !== undefined && last.taken === taken && last.first + last.count === first) last.count += count;
    else this.pending.push({ first, count, taken });
    return this.pending.length === 1;
  }

  flush(write: WriteConfirm): void {
    const { pending } = this;
    if (pending.length === 0) return;
    this.pending = [];
    if (pending.length > 1) pending.sort((a, b) => a.first - b.first);
    let since = this.notified + 1;
    for (let index = 0; index < pending.length; index++) {
      const { first, count, taken } = pending[index]!;
      const last = first + count - 1;
      if (first !== this.notified + 1) {
        for (let tag = first; tag <= last; tag++) write(tag, false, taken);
        this.ahead.add(first, last);
        continue;
      }
      this.notified = last;
      const next = this.ahead.head();
      if (next?.first === last + 1) {
        this.ahead.remove(next.first, next.last);
        this.notified = next.last;
      }
      const following = pending[index + 1];
      // one frame speaks for both
      if (following !== undefined && following.taken === taken && following.first === this.notified + 1) continue;
      write(last, last > since, taken);
      since = this.notified + 1;
    }
  }
}
