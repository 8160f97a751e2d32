import { readU32 } from '@trunkline/proto/internal';
import type { RetainedAccount } from '../../memory/accounts.js';
import type { Ring, RingHeap } from '../../memory/ring-heap.js';
import type { Keep } from '../../routing/service.js';
import { History, MAX_ON_HEAP, NATIVE_OVERHEAD, RESPONSE_OVERHEAD } from './history.js';
import { HistoryReader } from './history-reader.js';
import type { ResponseReader } from './response-source.js';
import type { RetainedResponse } from './retained-response.js';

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
  /** Number of retained and held responses above `MAX_ON_HEAP`. */
  private offHeap = 0;
  private reportedNative = 0;
  /** Size of the response before the oldest, if it was given up for memory, or else 0. */
  private missingBytes = 0;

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

  override get isShortened(): boolean {
    return this.missingBytes > 0 && this.size < this.capacity && this.bytes + this.missingBytes <= this.maxBytes;
  }

  override markShortened(): void {
    // The size of the missing response is unknown.
    this.missingBytes = 1;
  }

  override inherit(before: History | undefined, sequence: number): void {
    super.inherit(before, sequence);
    if (before instanceof RingHistory && before.isShortened && this.evictedUpTo === 0)
      this.missingBytes = before.missingBytes;
  }

  /** Ignores a memory shortage, in which the budget takes the growth from the largest ring. */
  protected override retain(buffer: Uint8Array, start: number, end: number): number {
    for (let at = start; at < end;) {
      const next = at + readU32(buffer, at);
      this.append(buffer.slice(at, next));
      if (next - at > MAX_ON_HEAP) this.offHeap++;
      while (this.size > this.capacity || this.bytes > this.maxBytes) this.evictOldest();
      at = next;
    }
    return 0;
  }

  private evictOldest(): void {
    const oldest = this.oldestRetained!;
    this.drop(oldest);
    this.missingBytes = 0;
    this.evictedUpTo = oldest.sequence;
    // Later responses may have been lost before they reached the ring.
    this.dropped = Math.max(this.dropped, this.evictedUpTo);
  }

  /** Evicts all responses. Snapshots have a gap until the ring is full again. */
  evictAll(): void {
    if (this.size === 0) return;
    while (this.size > 0) this.evictOldest();
    this.markShortened();
    if (this.account !== undefined) this.report(this.account, this.footprint);
  }

  discardOldest(): void {
    const oldest = this.firstAbove(0)!;
    if (oldest.isRetained) {
      this.evictOldest();
      this.missingBytes = oldest.message.length;
    }
    this.readers?.discardOldest();
    this.discardedUpTo = oldest.sequence;
    this.report(this.account!, this.footprint);
  }

  override unlink(response: RetainedResponse): void {
    super.unlink(response);
    if (response.message.length > MAX_ON_HEAP) this.offHeap--;
  }

  /** Leaves out one response, so that shortening releases all of this estimate, and it never refuses a stream. */
  private get nativeBytes(): number {
    return Math.max(0, this.offHeap - 1) * NATIVE_OVERHEAD;
  }

  /** Includes the evicted responses that slow readers hold, because shortening frees them too. */
  protected override get footprint(): number {
    return super.footprint + this.nativeBytes + this.heldBytes + (this.readers?.heldCount ?? 0) * RESPONSE_OVERHEAD;
  }

  override report(account: RetainedAccount, bytes: number): void {
    super.report(account, bytes);
    this.account = bytes > 0 ? account : undefined;
    const native = bytes > 0 ? this.nativeBytes : 0;
    account.rings.addNative(native - this.reportedNative);
    this.reportedNative = native;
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
