import { Timer } from '@trunkline/proto/internal';
import { sleep } from '../../core/waiting.js';
import type { QueueOptions } from '../../options/tables/queues.js';
import type { Queue } from '../queue.js';
import type { CachedChunk } from './cached-chunk.js';
import { ReadWindow } from './read-window.js';
import { timesOf } from './stored-message.js';

const MIN_AGE_CHECK = 50;
const MAX_AGE_CHECK = 60_000;
/** The scheduled messages are read again no sooner than after this many times the duration of the last check. */
const RESCAN_SPACING = 20;
/** Maximum time after a start for which `maxAge` spares expired messages that await dead-lettering, in ms. */
const MAX_DEAD_LETTER_GRACE = 600_000;
/** The check of `maxAge` yields to the event loop after this many messages. */
const MAX_CHECKED = 4096;

export interface QueueSize {
  readonly messages: number;
  readonly bytes: number;
}

export const sizeLimitOf = ({ maxMessages, maxBytes }: QueueOptions): QueueSize => ({
  messages: maxMessages || Number.POSITIVE_INFINITY,
  bytes: maxBytes || Number.POSITIVE_INFINITY,
});

/** Drops a queue's messages when they exceed its size or age limits, whether or not the groups have settled them. */
export class Retention {
  private timer: Timer | undefined = undefined;
  private window: ReadWindow | undefined = undefined;
  /** The oldest message that was too young at the last check. It need not be read again until it has aged. */
  private young: { sequence: number; stored: number } | undefined = undefined;
  private checking = false;
  /** Up to this sequence number, only messages with a delay or a grace period remain. See `dropTime`. */
  private checkedUpTo = 0;
  /** The time at which those messages must be checked again. */
  private rescanAt = Number.POSITIVE_INFINITY;
  private startedAt = 0;

  /** Whether the queue was restored with messages whose age has not been checked since. */
  private isUnchecked = false;
  /** Whether a lowered size limit is waiting for a measurement. */
  private isShrinking = false;

  constructor(private readonly queue: Queue) {}

  restored(): void {
    this.isUnchecked = true;
  }

  started(): void {
    this.startedAt = this.queue.time();
  }

  /**
   * Whether deliveries must wait until the messages that exceeded `maxAge` during the downtime are dropped. Starts that
   * check, which resumes the groups.
   */
  holdsDeliveries(): boolean {
    if (!this.isUnchecked) return false;
    if (this.queue.options.maxAge === 0) this.isUnchecked = false;
    else if (!this.checking) this.queue.timers.start(this.ageTimer, 0);
    return this.isUnchecked;
  }

  private get ageTimer(): Timer {
    this.timer ??= new Timer({ onTimer: () => this.checkAge() });
    return this.timer;
  }

  enforceBounds(): void {
    const { queue } = this;
    const { full, maxMessages, maxBytes } = queue.options;
    if (full !== 'dropOldest') return;
    let hasMadeRoom = false;
    for (;;) {
      const excess = maxMessages > 0 ? queue.depth - maxMessages : 0;
      const isTooLarge = maxBytes > 0 && queue.bytes > maxBytes;
      const doubt = isTooLarge && excess <= 0 ? queue.chunkSizes.inDoubt(queue.floor, maxBytes) : undefined;
      if (doubt !== undefined) {
        if (queue.sizeMeter.measure(doubt, queue.bytes - maxBytes)) continue;
        return;
      }
      const end = excess > 0 ? this.endOfOldest(excess) : isTooLarge ? queue.chunkSizes.oldestEnd : undefined;
      if (end === undefined) return;
      // Settled messages must not push an unfinished one out.
      if (hasMadeRoom || end <= queue.groupSet.consumedUpTo()) this.drop(end, 'queue_overflow');
      else {
        if (!this.makeRoom(sizeLimitOf(queue.options))) return;
        hasMadeRoom = true;
      }
    }
  }

  /** Applies a lowered size limit to the settled messages. */
  shrink(): void {
    this.isShrinking = !this.makeRoom(sizeLimitOf(this.queue.options));
  }

  /** Continues the deletions that were waiting for a measurement. */
  measured(): void {
    if (this.queue.host.isRestoring) return;
    if (this.isShrinking) this.shrink();
    this.enforceBounds();
  }

  /**
   * Deletes settled messages, the oldest first, until the queue is no larger than `size` or has none left. Returns false
   * if the `SizeMeter` must read from the store first.
   */
  makeRoom(size: QueueSize): boolean {
    const { queue } = this;
    const { chunkSizes } = queue;
    while (queue.depth > size.messages || queue.bytes > size.bytes) {
      const { floor } = queue;
      const excess = queue.depth - size.messages;
      const count = Math.max(1, excess);
      const consumed = queue.groupSet.consumedUpTo();
      if (excess <= 0) {
        const doubt = consumed > floor ? chunkSizes.inDoubt(floor, size.bytes) : chunkSizes.mayFit(floor, size.bytes);
        if (doubt !== undefined) {
          if (queue.sizeMeter.measure(doubt, queue.bytes - size.bytes)) continue;
          return false;
        }
      }
      if (consumed > floor) {
        const end = excess > 0 ? 0 : Math.min(chunkSizes.endToFit(size.bytes), chunkSizes.oldestEnd ?? queue.last);
        queue.raiseFloor(Math.min(consumed, Math.max(this.endOfOldest(count), end)));
      } else if (queue.groups.size === 0 || !queue.reclaimer.deleteOldest(count)) break;
      // Otherwise the deleted messages of a restored queue would count until many more have followed.
      if (queue.bytes > size.bytes) queue.trimChunks();
    }
    return true;
  }

  /** Returns the sequence number of the last of the `count` oldest messages. */
  private endOfOldest(count: number): number {
    const { queue } = this;
    let left = count;
    for (const { first, last } of queue.removed.holes(queue.floor + 1, queue.last)) {
      if (last - first + 1 >= left) return first + left - 1;
      left -= last - first + 1;
    }
    return queue.last;
  }

  private drop(to: number, cause: 'queue_overflow' | 'queue_expired'): void {
    const { queue } = this;
    const upTo = Math.max(to, queue.floor);
    queue.counters.dropped += upTo - queue.floor - queue.removed.countIn(queue.floor + 1, upTo);
    const read = Math.max(queue.floor, queue.groupSet.readUpTo());
    if (upTo > read) queue.host.noteFailure(cause, queue, upTo - read - queue.removed.countIn(read + 1, upTo));
    queue.noteDeleting(
      cause === 'queue_overflow' ? 'the queue exceeded maxMessages or maxBytes' : this.ageCause,
      1,
      upTo,
    );
    queue.raiseFloor(upTo);
  }

  private get ageCause(): string {
    return this.ageLimit === this.queue.options.maxAge ? 'they exceeded maxAge' : 'their TTL expired';
  }

  /** The age at which a message is dropped, or 0. A group expires messages itself, because it dead-letters them. */
  private get ageLimit(): number {
    const { options, groups, hasDeadLetters } = this.queue;
    const { maxAge, messageTtl } = options;
    return groups.size > 0 || hasDeadLetters || messageTtl === 0 ? maxAge : Math.min(maxAge || messageTtl, messageTtl);
  }

  /** Starts or stops the checks of the age, after a change of the options. */
  watch(): void {
    this.checkedUpTo = 0;
    this.rescanAt = Number.POSITIVE_INFINITY;
    this.checkLater();
  }

  private checkLater(): void {
    const { queue } = this;
    const { maxAge, messageTtl } = queue.options;
    const age = Math.min(maxAge || Number.POSITIVE_INFINITY, messageTtl || Number.POSITIVE_INFINITY);
    if (queue.closed || age === Number.POSITIVE_INFINITY || (maxAge === 0 && queue.groups.size > 0)) {
      this.stop();
      return;
    }
    // Deliveries may be waiting for a check that is due.
    if (this.timer?.active && this.timer.deadline <= queue.clock.now()) return;
    queue.timers.start(this.ageTimer, Math.min(MAX_AGE_CHECK, Math.max(MIN_AGE_CHECK, age / 10)));
  }

  private async checkAge(): Promise<void> {
    const { queue } = this;
    this.checkLater();
    if (this.checking || this.ageLimit === 0 || queue.host.isRestoring) return;
    this.checking = true;
    const began = queue.time();
    const isRescan = began >= this.rescanAt;
    if (isRescan) this.watch();
    try {
      await this.dropAllOld();
    } catch (error) {
      queue.log.warn(
        { failure: 'store', queue: queue.id, error: String(error) },
        'failed to check the age of stored messages',
      );
    }
    if (isRescan) this.rescanAt = Math.max(this.rescanAt, began + RESCAN_SPACING * (queue.time() - began));
    this.checking = false;
    if (!this.isUnchecked) return;
    this.isUnchecked = false;
    for (const group of queue.allGroups()) group.pump();
  }

  private async dropAllOld(): Promise<void> {
    const { queue, young } = this;
    const next = Math.max(this.checkedUpTo, queue.floor) + 1;
    if (young !== undefined && young.sequence <= next && queue.time() < young.stored + this.ageLimit) return;
    this.window ??= new ReadWindow(queue);
    for (let checked = 0; ;) {
      const chunk = await queue.chunks.loadOldest(this.checkedUpTo + 1, this.window);
      if (chunk === undefined || queue.closed || this.ageLimit === 0 || !this.dropOld(chunk)) return;
      checked += chunk.last - chunk.first + 1;
      if (checked < MAX_CHECKED) continue;
      checked = 0;
      await sleep(queue.timers, 0);
    }
  }

  /**
   * Drops the messages of a chunk that exceed the age limit, along with any unreadable messages before them. Returns
   * true if later chunks may have such messages too.
   */
  private dropOld(chunk: CachedChunk): boolean {
    const { queue, ageLimit } = this;
    const now = queue.time();
    let first = Math.max(this.checkedUpTo, queue.floor) + 1;
    let next = Math.max(first, chunk.first);
    for (; next <= chunk.last; next++) {
      const { stored, due, expires } = timesOf(chunk.bytes, chunk.offsetOf(next), queue.options.messageTtl, now);
      if (now < stored + ageLimit) {
        this.young = { sequence: next, stored };
        break;
      }
      const dropAt = this.dropTime(next, due + ageLimit, expires);
      if (now >= dropAt || queue.removed.has(next)) continue;
      this.dropAged(first, next - 1);
      first = next + 1;
      this.rescanAt = Math.min(this.rescanAt, dropAt);
    }
    if (next === chunk.first) return false;
    this.dropAged(first, next - 1);
    this.checkedUpTo = next - 1;
    return next > chunk.last;
  }

  /**
   * Returns the time at which a message is dropped. Groups have the time between its expiry and its age limit to
   * dead-letter it. A downtime may have used up that time, so they get it again after a start.
   */
  private dropTime(sequence: number, agedAt: number, expires: number): number {
    const { hasDeadLetters, groups, groupSet } = this.queue;
    const graceEnd = this.startedAt + Math.min(agedAt - expires, MAX_DEAD_LETTER_GRACE);
    if (graceEnd <= agedAt || !hasDeadLetters || groups.size === 0) return agedAt;
    return sequence > groupSet.consumedUpTo() ? graceEnd : agedAt;
  }

  private dropAged(first: number, last: number): void {
    const { queue } = this;
    if (last < first || last <= queue.floor) return;
    if (first <= queue.floor + 1) {
      if (last <= queue.groupSet.consumedUpTo()) queue.raiseFloor(last);
      else this.drop(last, 'queue_expired');
      return;
    }
    for (const range of [...queue.removed.holes(first, last)]) {
      const settled = queue.groupSet.settledIn([range]).reduce((sum, each) => sum + each.last - each.first + 1, 0);
      const lost = range.last - range.first + 1 - settled;
      queue.counters.dropped += lost;
      if (lost > 0) queue.host.noteFailure('queue_expired', queue, lost);
      queue.host.noteDeleted(queue, lost, this.ageCause);
      for (const group of queue.allGroups()) group.skipTo(range.first, range.last, 'retention');
      queue.discard(range.first, range.last);
    }
  }

  stop(): void {
    if (this.timer !== undefined) this.queue.timers.stop(this.timer);
  }
}
