import { readU32 } from '@trunkline/proto';
import type { RetainedAccount } from '../../memory/accounts.js';
import type { Ring, RingHeap } from '../../memory/ring-heap.js';
import type { Keep } from '../../table/service.js';
import { History, RESPONSE_OVERHEAD } from './history.js';
import { HistoryReader } from './history-reader.js';
import type { ResponseReader } from './response-source.js';

/** Retains a fixed number of the latest responses, regardless of their keys, or fewer if memory is short. */
export class RingHistory extends History implements Ring {
  oldBytes = 0;
  heapIndex = 0;
  /** Sequence numbers of the last response that has left the ring, and of the last that was taken from its readers too. */
  evictedUpTo = 0;
  discardedUpTo = 0;
  /** Undefined while the ring does not count against the budget, as after its stream has closed. */
  private account: RetainedAccount | undefined = undefined;
  private heap: RingHeap | undefined = undefined;

  constructor(
    keep: Keep,
    private readonly capacity: number,
    maxBytes: number,
    since: number,
  ) {
    super(keep, maxBytes, since);
  }

  override get showsRemovals(): boolean {
    return true;
  }

  /** Ignores a memory shortage, in which the budget takes the growth from the largest ring. */
  protected override retain(buffer: Uint8Array, start: number, end: number): number {
    for (let at = start; at < end; ) {
      const next = at + readU32(buffer, at);
      this.append(buffer.slice(at, next));
      while (this.size > this.capacity || this.bytes > this.maxBytes) this.evictOldest();
      at = next;
    }
    return 0;
  }

  private evictOldest(): void {
    const oldest = this.oldestRetained!;
    this.drop(oldest);
    this.evictedUpTo = oldest.sequence;
    // Later responses may have been lost before they reached the ring.
    this.dropped = Math.max(this.dropped, this.evictedUpTo);
  }

  discardOldest(): void {
    const oldest = this.firstAbove(0)!;
    if (oldest.isRetained) this.evictOldest();
    this.readers?.discardOldest();
    this.discardedUpTo = oldest.sequence;
    this.report(this.account!, this.footprint);
  }

  /** Includes the evicted responses that slow readers hold, because shortening frees them too. */
  protected override get footprint(): number {
    return super.footprint + this.heldBytes + (this.readers?.heldCount ?? 0) * RESPONSE_OVERHEAD;
  }

  override report(account: RetainedAccount, bytes: number): void {
    super.report(account, bytes);
    this.account = bytes > 0 ? account : undefined;
    this.heap ??= account.rings.others;
    const newestBytes = this.size > 0 ? this.newest!.message.length + RESPONSE_OVERHEAD : 0;
    this.heap.update(this, Math.max(0, bytes - newestBytes));
  }

  moveTo(heap: RingHeap): void {
    if (heap === this.heap) return;
    const { oldBytes } = this;
    this.heap?.update(this, 0);
    this.heap = heap;
    heap.update(this, oldBytes);
  }

  override read(after: number): ResponseReader {
    return new RingReader(this, Math.max(after, this.evictedUpTo), this.newest?.sequence ?? 0);
  }

  override release(reader: HistoryReader): void {
    super.release(reader);
    if (this.account !== undefined) this.report(this.account, this.footprint);
  }
}

/** Counts a loss whenever the ring has overtaken it, so that each hole in a replay is preceded by a gap. */
class RingReader extends HistoryReader {
  constructor(
    private readonly ring: RingHistory,
    after: number,
    until: number,
  ) {
    super(ring, after, until, true);
  }

  override peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined {
    const { discardedUpTo, evictedUpTo } = this.ring;
    this.loseUpTo(Math.min(this.until, this.protection === 'held' ? discardedUpTo : evictedUpTo));
    return super.peek(wanted);
  }
}
