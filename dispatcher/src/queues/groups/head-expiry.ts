import { MAX_DELAY, Timer } from '@trunkline/proto/internal';
import { SharedChunk } from '../storage/shared-chunk.js';
import type { DueCheck } from './due-check.js';
import type { Group } from './group.js';
import type { GroupReader } from './group-reader.js';

const UNTIMED = { due: 0, expires: Number.POSITIVE_INFINITY };

/** Whether messages expire although no consumer asks for them. A busy group skips the check unless the queue has a TTL. */
export function expiresUnread({ rules, isNamed, members, queue }: Group): boolean {
  if (queue.awaitsBroker) return false;
  return rules.expireHead || (isNamed && (members.length === 0 || queue.options.messageTtl > 0));
}

/** Expires a group's messages, oldest first, while no consumer can accept them. */
export class HeadExpiry {
  /** Cached times of the first undelivered message. */
  private head = { sequence: 0, messageTtl: 0, due: 0, expires: 0 };
  private readonly timer: Timer;

  constructor(
    private readonly group: Group,
    private readonly reader: GroupReader,
    private readonly check: DueCheck,
    /** Called when the first undelivered message expires. */
    resume: () => void,
  ) {
    this.timer = new Timer({ onTimer: resume });
  }

  /**
   * Expires the first undelivered message, or sets a timer for its expiry. Returns true if the group has passed the
   * message.
   */
  step(): boolean {
    const { group, head } = this;
    const { queue, states } = group;
    const ready = states.firstReady(1);
    const sequence = ready?.first ?? queue.firstFrom(group.next);
    const isArriving = group.rules.expireHead && sequence >= queue.arriving;
    if (sequence > queue.last || isArriving || group.hasTooManyDeadLetters) return false;
    const { messageTtl } = queue.options;
    if (head.sequence !== sequence || head.messageTtl !== messageTtl) {
      const times = this.expiryOf(sequence);
      if (times === undefined) return false;
      this.head = { sequence, messageTtl, due: times.due, expires: times.expires };
    }
    const left = this.head.expires - queue.time();
    // A scheduled message must not keep the later ones from expiring.
    const isDelayed = messageTtl > 0 && ready === undefined && left > 0 && this.head.due > queue.time();
    if (left > 0 && (!isDelayed || group.keyLimit !== undefined)) {
      if (left < Number.POSITIVE_INFINITY) queue.timers.start(this.timer, Math.min(left, MAX_DELAY));
      return false;
    }
    const chunk = group.rules.expireHead && !isDelayed ? undefined : this.reader.chunkAt(sequence);
    if (chunk === undefined && (isDelayed || !group.rules.expireHead)) return false;
    if (ready === undefined) {
      if (sequence > group.next) group.settle(group.next, sequence - 1);
      group.advanceTo(sequence + 1);
    }
    if (chunk === undefined) group.expire(sequence);
    else this.check.deferOrSettle(chunk, chunk.offsetOf(sequence), sequence, ready);
    return true;
  }

  /** Returns the times at which a message is due and expires, or undefined while the message is being loaded. */
  private expiryOf(sequence: number): { due: number; expires: number } | undefined {
    const { options, chunks } = this.group.queue;
    // Reading a fanned-out message would copy its whole chunk, once for every queue that has no consumer.
    const resident = options.messageTtl === 0 ? chunks.cache.find(sequence) : undefined;
    if (resident instanceof SharedChunk && resident.isUntimed(sequence)) return UNTIMED;
    const chunk = this.reader.chunkAt(sequence);
    return chunk && this.check.timesOf(chunk.bytes, chunk.offsetOf(sequence));
  }

  close(): void {
    this.group.queue.timers.stop(this.timer);
  }
}
