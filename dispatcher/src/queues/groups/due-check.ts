import type { CachedChunk } from '../storage/cached-chunk.js';
import { isTimed, timesOf } from '../storage/stored-message.js';
import type { Group } from './group.js';
import type { ReadyRun } from './message-states.js';

/** Applies a group's filter, and the delays and TTLs of messages, before their delivery. */
export class DueCheck {
  /** The earliest expiry of the messages that `isDue` has passed for the next delivery. */
  firstExpiry = Number.POSITIVE_INFINITY;

  constructor(private readonly group: Group) {}

  beginDelivery(): void {
    this.firstExpiry = Number.POSITIVE_INFINITY;
  }

  /** Returns the times at which a message becomes due and expires for this group. */
  timesOf(bytes: Uint8Array, at: number, now = this.group.queue.time()): { due: number; expires: number } {
    const { queue, rules } = this.group;
    const times = timesOf(bytes, at, queue.options.messageTtl, now);
    if (rules.expireHead && times.expires === times.due + 1) times.expires = times.due;
    return times;
  }

  /** Whether the message can be delivered now: it matches the filter, its delay has elapsed and it has not expired. */
  isDue({ bytes }: CachedChunk, at: number, sequence: number): boolean {
    const { queue, rules } = this.group;
    const { messageTtl } = queue.options;
    if (!this.group.wants(bytes, at, sequence)) return false;
    if (messageTtl === 0 && !isTimed(bytes, at)) return true;
    const now = queue.time();
    const { due, expires } = this.timesOf(bytes, at, now);
    const isDue = due <= now && (now < expires || (rules.expireHead && sequence >= queue.arriving));
    if (isDue && expires < this.firstExpiry) this.firstExpiry = expires;
    return isDue;
  }

  /**
   * Skips, delays or expires a message that cannot be delivered now.
   * @param ready Undefined for a message that has just been read.
   */
  deferOrSettle({ bytes }: CachedChunk, at: number, sequence: number, ready?: ReadyRun): void {
    const { group } = this;
    if (!group.wants(bytes, at, sequence)) {
      group.skip(bytes, at, sequence, ready === undefined);
      return;
    }
    const { due, expires } = this.timesOf(bytes, at);
    // The message may have become due since the caller read the clock. Its timer then fires at once.
    if (group.queue.time() < expires && due < expires) group.delay(sequence, due, ready?.fresh ?? true);
    else group.expire(sequence);
  }
}
