import { readU32, Timer } from '@trunkline/proto/internal';
import type { CachedChunk } from '../storage/cached-chunk.js';
import type { DueCheck } from './due-check.js';
import type { Group } from './group.js';
import type { GroupReader } from './group-reader.js';
import type { KeyOrder } from './key-order.js';

/**
 * A group reads at least this many messages in this time in ms, even if its consumers take fewer. It does not simply read
 * all, because it reads a held message twice, which took 22 instead of 12 µs per job with 1,000 keys and a fast consumer.
 */
const PACE = 2560;
const PACE_INTERVAL = 50;
/** Maximum number of messages that one step reads ahead. */
const MAX_STEP = 256;

/** Reads the messages of an ordered queue for `KeyOrder` alone, without delivering them. */
export class KeyScanner {
  /** The read position that the group should have reached by now, and the one for the end of the current interval. */
  private target = 0;
  private nextTarget = 0;
  private readonly timer: Timer;

  constructor(
    private readonly group: Group,
    private readonly reader: GroupReader,
    private readonly check: DueCheck,
    private readonly loop: { countSkip(): void; run(): void },
  ) {
    this.timer = new Timer({
      onTimer: () => {
        this.target = Math.min(this.nextTarget, group.queue.last + 1);
        loop.run();
      },
    });
  }

  /** Lists a message that the group has read without `KeyOrder`, for example before a restart. */
  relist(order: KeyOrder, sequence: number): boolean {
    const chunk = this.reader.chunkAt(sequence);
    if (chunk === undefined) return false;
    const at = chunk.offsetOf(sequence);
    order.restorePlaces(sequence);
    const due = order.dueBefore(chunk.bytes, at);
    if (due !== undefined) return this.join(order, due, sequence);
    this.loop.countSkip();
    order.relist(chunk.bytes, at, sequence);
    return true;
  }

  /** Lets a scheduled message join its key, ahead of the message `place`. Returns false while it is being read. */
  join(order: KeyOrder, sequence: number, place: number): boolean {
    const chunk = this.reader.chunkAt(sequence);
    if (chunk === undefined) return false;
    this.loop.countSkip();
    order.join(chunk.bytes, chunk.offsetOf(sequence), sequence, place);
    return true;
  }

  /** Called when nothing can be delivered. Looks for keys that have yet to get a turn, and returns true after progress. */
  step(order: KeyOrder): boolean {
    const { group } = this;
    const isListed = order.firstUnlisted() === undefined;
    const due = group.states.scheduledCount > 0 ? order.schedule.dueNow() : undefined;
    if (!isListed) return false;
    if (due !== undefined) return this.mayJoin(order) && this.join(order, due, group.next);
    return this.mustReadAhead(order) && this.readAhead(order);
  }

  private mayJoin(order: KeyOrder): boolean {
    const { states, members } = this.group;
    if (order.limit !== undefined) return false;
    if (order.hasRoomAhead) return true;
    return members.some(({ selection }) => selection?.isExhausted ?? states.readyCount === 0);
  }

  private mustReadAhead(order: KeyOrder): boolean {
    const { group, timer } = this;
    const { queue, next } = group;
    if (next > queue.last || !group.isNamed || group.paused || group.hasTooManyDeadLetters) return false;
    if (next < this.target || group.isRateLimited) return group.consumerCount > 0 && order.hasRoomAhead;
    if (timer.active || group.consumerCount === 0 || !order.hasRoomAhead) return false;
    this.nextTarget = next + PACE;
    queue.timers.start(timer, PACE_INTERVAL);
    return false;
  }

  private readAhead(order: KeyOrder): boolean {
    const { group, reader } = this;
    const { queue, next } = group;
    if (next > group.storage.reserved) {
      group.changed();
      return false;
    }
    if (group.passRemoved()) return true;
    const chunk = reader.chunkAt(next);
    if (chunk === undefined) return false;
    const last = Math.min(chunk.last, queue.last, group.storage.reserved, next + MAX_STEP - 1);
    for (let sequence = next, at = reader.offsetOf(chunk, next); sequence <= last; sequence++) {
      const due = order.dueBefore(chunk.bytes, at);
      if (due !== undefined) return this.join(order, due, sequence);
      this.pass(order, chunk, at, sequence);
      at += readU32(chunk.bytes, at);
    }
    return true;
  }

  /** Lists the next unread message, and leaves it scheduled, held or ready. */
  private pass(order: KeyOrder, chunk: CachedChunk, at: number, sequence: number): void {
    const { group, check } = this;
    const { bytes } = chunk;
    this.loop.countSkip();
    this.reader.advance(chunk, sequence + 1, at + readU32(bytes, at));
    if (group.wants(bytes, at, sequence) && order.mustWait(bytes, at, sequence)) order.withhold(bytes, at, sequence);
    else if (check.isDue(chunk, at, sequence)) group.leaveReady(sequence);
    else check.deferOrSettle(chunk, at, sequence);
  }

  close(): void {
    this.group.queue.timers.stop(this.timer);
  }
}
