import { readU32 } from '@trunkline/proto/internal';
import type { Filter } from '../../filters/index.js';
import { readInput } from '../../filters/message-input.js';
import type { RetainingStream } from '../retained/retaining-stream.js';
import { tombstoneFor } from '../retained/tombstones.js';

/**
 * Maximum memory for the key names of one lane, in bytes. That is enough for about 20,000 short keys.
 * @limit Keys remembered per filter, for tombstones | {bytes} | Subscribers that may have missed a tombstone get a gap.
 */
const MAX_BYTES = 2 * 1024 * 1024;
const sizeOf = (key: string): number => 80 + 2 * key.length;

/** Whether the response at offset `at` passes a filter. */
export function passes(filter: Filter | undefined, buffer: Uint8Array, at = 0): boolean {
  if (filter === undefined) return true;
  const input = readInput(buffer, at);
  return input !== undefined && filter.matches(input);
}

/**
 * What the subscribers of a lane know about the key of a tombstone.
 * - `shown`: they have received a value of the key.
 * - `hidden`: the filter has rejected the value that the tombstone deletes.
 * - `unknown`: the dispatcher does not know that value.
 */
export type Visibility = 'shown' | 'hidden' | 'unknown';

/**
 * The keys that a lane has shown or removed. A filter that reads more than the key cannot judge a tombstone by its own
 * fields, so the tombstone goes to the lanes that have shown the deleted value (PROTOCOL.md §28.2). A stream that
 * retains the last response per key has that value, and its lanes list only the removed keys, for resuming subscribers.
 */
export class VisibleKeys {
  /** The list has every key that the lane has removed after this sequence number. Infinity until a request is accepted. */
  since = Number.POSITIVE_INFINITY;
  /** Whether keys that the lane has shown may be missing from the list. */
  isLossy = false;
  /** Whether all subscribers have been told that they may have missed a tombstone. */
  hasWarned = false;
  /** Whether a snapshot in progress may contain keys that the list does not have yet. */
  isBehind = false;
  /** Whether a subscriber's role imposes a part of the filter that reads more than the key. */
  private restriction: Filter | undefined = undefined;
  /** Maps each key to the stream's sequence number when the key was shown, or its negative when it was removed. */
  private keys: Map<string, number> | undefined = undefined;
  private bytes = 0;

  constructor(
    private readonly stream: RetainingStream,
    /** Whether a value that fails the filter removes its key. */
    readonly removals: boolean,
  ) {}

  /** Whether tombstones are judged by this list, as opposed to the retained responses or their own fields. */
  get listsShownKeys(): boolean {
    return (this.removals || this.restriction !== undefined) && !this.stream.isTable;
  }

  /** Whether the filter's verdict on a tombstone's own fields is not enough. */
  get isActive(): boolean {
    return this.removals || this.restriction !== undefined || this.stream.isTable;
  }

  /** Called when a request is accepted. `roleFilter` is the filter that the subscriber's role imposes, if any. */
  accepted(roleFilter: string): void {
    const { sequence, core } = this.stream;
    const wasActive = this.isActive;
    if (roleFilter !== '' && this.restriction === undefined) {
      const filter = core.filters.compileAssembled(roleFilter);
      if (!filter.usesOnlyKey) this.restriction = filter;
    }
    if (this.since > sequence) this.since = sequence;
    else if (this.isActive && !wasActive) this.reset();
    this.hasWarned = false;
  }

  /** Records that the list says nothing about the responses so far. */
  reset(): void {
    if (this.since === Number.POSITIVE_INFINITY) return;
    this.since = this.stream.sequence;
    this.isLossy = true;
  }

  has(key: string): boolean {
    return this.keys?.has(key) === true;
  }

  isShown(key: string): boolean {
    return (this.keys?.get(key) ?? -1) >= 0;
  }

  show(key: string): void {
    if (!this.isShown(key)) this.put(key, this.stream.sequence);
  }

  remove(key: string): void {
    this.put(key, -Math.max(1, this.stream.sequence));
  }

  private put(key: string, sequence: number): void {
    const { retained } = this.stream.core.memory;
    const limit = Math.min(MAX_BYTES, Math.max(this.bytes + retained.room, sizeOf(key)));
    const before = this.bytes;
    this.keys ??= new Map();
    if (!this.keys.delete(key)) this.bytes += sizeOf(key);
    this.keys.set(key, sequence);
    if (this.bytes > limit) this.evict(this.keys, limit);
    retained.add(this.bytes - before);
  }

  /** Evicts the oldest eighth at once, because finding the first entry of a Map is slow after many deletions. */
  private evict(keys: Map<string, number>, limit: number): void {
    for (const [key, sequence] of keys) {
      if (this.bytes <= limit - limit / 8) return;
      keys.delete(key);
      this.bytes -= sizeOf(key);
      this.since = Math.max(this.since, Math.abs(sequence));
      if (sequence >= 0) this.isLossy = true;
    }
  }

  /** Continues where another lane with the same filter stands. */
  copyFrom(other: VisibleKeys): void {
    this.restriction = other.restriction;
    this.since = other.since;
    this.isLossy = other.isLossy;
    this.isBehind = other.isBehind;
    for (const [key, sequence] of other.keys ?? []) this.put(key, sequence);
  }

  /**
   * Returns the tombstone at offset `at` as the lane may see it, or undefined if the lane must not see it.
   * @param isMatch Whether the tombstone's own fields pass the lane's filter.
   */
  tombstone(buffer: Uint8Array, at: number, visibility: Visibility, isMatch: boolean): Uint8Array | undefined {
    const { restriction } = this;
    const whole = buffer.subarray(at, at + readU32(buffer, at));
    if (visibility === 'shown') return isMatch || passes(restriction, whole) ? whole : tombstoneFor(whole, 0);
    if (!isMatch) return undefined;
    if (restriction === undefined) return whole;
    // A role filter such as `!has(attrs.secret)` passes every empty tombstone, which proves nothing. A tombstone that
    // passes only because of its own tag, attributes or body has been addressed to the role by the provider.
    return visibility === 'unknown' && !passes(restriction, tombstoneFor(whole, 0)) ? whole : undefined;
  }

  close(): void {
    this.stream.core.memory.retained.add(-this.bytes);
    this.bytes = 0;
    this.keys = undefined;
  }
}
