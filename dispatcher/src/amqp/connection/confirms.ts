import { Ranges } from '../../queues/index.js';

/** Writes `basic.ack` or `basic.nack`. */
type WriteConfirm = (tag: number, multiple: boolean, taken: boolean) => void;

/** Consecutive publishes with the same outcome, starting at delivery tag `first`. */
interface ConfirmedRun {
  readonly first: number;
  count: number;
  readonly taken: boolean;
}

/**
 * Coalesces publisher confirms into frames with the `multiple` flag. While an earlier publish is still unconfirmed,
 * later ones are confirmed individually, because `multiple` would cover the earlier one too.
 */
export class Confirms {
  private pending: ConfirmedRun[] = [];
  /** Highest delivery tag up to which all confirms have been sent. */
  private notified = 0;
  /** Delivery tags that were confirmed out of order, ahead of an earlier publish. */
  private readonly ahead = new Ranges();

  /**
   * Records the outcome of a range of publishes. Returns true if this is the only pending range, which tells the caller
   * to schedule a flush.
   */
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
      // No frame is needed for this range, because the next range's confirm has the `multiple` flag and covers both.
      if (following !== undefined && following.taken === taken && following.first === this.notified + 1) continue;
      write(last, last > since, taken);
      since = this.notified + 1;
    }
  }
}
