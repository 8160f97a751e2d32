import { State } from '../../queues/groups/message-page.js';
import type { Group, Queue } from '../../queues/index.js';
import { ReadWindow } from '../../queues/storage/read-window.js';
import { isForGroup, timesOf } from '../../queues/storage/stored-message.js';

/** The cost of reading a chunk, in examined messages. */
const CHUNK_COST = 32;

/** The number of unread messages that may still be examined in one check of all queues. */
export interface SearchBudget {
  left: number;
}

/**
 * Follows the backlog of a consumer group, or of a queue without groups, from one check to the next. The delivery path
 * keeps no times for this purpose, so it pays nothing.
 */
export class BacklogWatch {
  /** The oldest unfinished message that is due. It is followed until it is finished or delayed. */
  oldest: number | undefined = undefined;
  /** Time at which `oldest` was first seen, on the monotonic clock. */
  oldestSince = 0;
  /** A message that waits for its retry, if every consumer has rejected its last several messages. */
  rejected: number | undefined = undefined;
  /** Time since which the consumers have had a due or rejected message and acknowledged none, on the monotonic clock. */
  fruitlessSince: number | undefined = undefined;
  /** Time since which a message has been due without a consumer, on the monotonic clock. */
  unattendedSince: number | undefined = undefined;
  /** Time of the last search, so that the watches take turns when the budget runs out. */
  searchedAt = Number.NEGATIVE_INFINITY;
  /** The smallest backlog since the last consumer left. */
  private baseline: number;
  /** Time at which a publish was last seen, on the monotonic clock. */
  publishedAt = Number.NEGATIVE_INFINITY;
  private published = 0;
  private delivered: number;
  private deliveredAhead = 0;
  private acknowledged = 0;
  private next: number;
  /** The last unread message that a search has examined, and the examined message that is due first. */
  private searched = 0;
  private firstDue: { readonly sequence: number; readonly due: number } | undefined = undefined;

  constructor(
    private readonly queue: Queue,
    readonly group: Group | undefined,
  ) {
    this.baseline = Math.max(0, this.backlog - queue.counters.published);
    this.delivered = queue.counters.delivered;
    this.next = group?.next ?? 0;
  }

  /** Number of unfinished messages, without those that are known to be delayed or held. */
  get backlog(): number {
    const { group } = this;
    return group === undefined ? this.queue.depth : group.readyCount + group.inFlightCount;
  }

  get hasGrown(): boolean {
    return this.backlog > this.baseline;
  }

  /** Updates the watch. Returns true if only `search` can tell whether a message is due. */
  update(now: number): boolean {
    const { group, queue } = this;
    if (queue.counters.published !== this.published) this.publishedAt = now;
    this.published = queue.counters.published;
    const hasConsumer = group !== undefined && group.consumerCount + group.inFlightCount > 0;
    // A consumer that polls is rarely connected at the time of a check.
    const wasPolled = queue.counters.delivered !== this.delivered && group !== undefined && group.next !== this.next;
    this.delivered = queue.counters.delivered;
    this.next = group?.next ?? 0;
    if (this.oldest === undefined || !this.isDue(this.oldest)) {
      this.oldest = this.findOldest(hasConsumer);
      this.oldestSince = now;
    }
    // A message is not stuck while it waits for the rate limit, or behind higher priorities that move.
    const deliveredAhead = group?.rules.deliveredAhead?.() ?? 0;
    const isPassedOver = deliveredAhead !== this.deliveredAhead;
    const isPaced = group?.isRateLimited === true && group.members.some(({ health }) => !health.isFailing);
    const waitsItsTurn = (isPassedOver || isPaced) && group?.inFlightCount === 0;
    if (waitsItsTurn) this.oldestSince = now;
    this.deliveredAhead = deliveredAhead;
    this.watchAcknowledgements(hasConsumer && !waitsItsTurn, now);
    const isUnattended = !hasConsumer && !wasPolled;
    this.baseline = isUnattended ? Math.min(this.baseline, this.backlog) : this.backlog;
    this.unattendedSince = isUnattended && this.oldest !== undefined ? (this.unattendedSince ?? now) : undefined;
    return !hasConsumer && this.oldest === undefined && this.firstUnread(this.searched + 1) <= queue.last;
  }

  /** Expiry, dead-lettering and retry delays replace the oldest message too, so only an acknowledgement is progress. */
  private watchAcknowledgements(canProceed: boolean, now: number): void {
    const { group } = this;
    if (group === undefined) return;
    const rejectsAll = canProceed && group.members.every(({ health }) => health.isFailing);
    this.rejected = rejectsAll ? group.states.delayedRetry : undefined;
    const isFruitless = canProceed && group.acknowledged === this.acknowledged;
    this.acknowledged = group.acknowledged;
    const hasWork = (this.oldest ?? this.rejected) !== undefined;
    this.fruitlessSince = isFruitless && hasWork ? (this.fruitlessSince ?? now) : undefined;
  }

  private isDue(sequence: number): boolean {
    const { group, queue } = this;
    if (sequence <= queue.floor || queue.removed.has(sequence) || group?.isDone(sequence)) return false;
    const state = group?.states.stateOf(sequence);
    return state !== State.DELAYED && state !== State.SCHEDULED && state !== State.HELD;
  }

  private firstUnread(from = 0): number {
    const { group, queue } = this;
    return queue.firstFrom(Math.max(from, queue.floor + 1, group?.next ?? 0));
  }

  private findOldest(hasConsumer: boolean): number | undefined {
    const { group, queue } = this;
    const none = Number.POSITIVE_INFINITY;
    let oldest = group?.states.firstReady(1)?.first ?? none;
    for (const member of group?.members ?? []) {
      for (const { first, last } of member.held()) {
        let sequence = Math.max(first, group!.position + 1);
        while (sequence <= last && !this.isDue(sequence)) sequence++;
        if (sequence <= last) oldest = Math.min(oldest, sequence);
      }
    }
    if (oldest === none) oldest = hasConsumer ? this.firstUnread() : (this.dueUnread() ?? none);
    return oldest <= queue.last ? oldest : undefined;
  }

  /** Returns the unread message that a search has found, if it is due by now. */
  private dueUnread(): number | undefined {
    const { firstDue } = this;
    if (firstDue === undefined) return undefined;
    if (this.firstUnread(firstDue.sequence) === firstDue.sequence)
      return firstDue.due <= this.queue.time() ? firstDue.sequence : undefined;
    this.firstDue = undefined;
    this.searched = 0;
    return undefined;
  }

  /** Looks for an unread message that is due. A group learns of delays only when it reads, which takes a consumer. */
  async search(budget: SearchBudget, now: number): Promise<void> {
    const { queue } = this;
    const window = new ReadWindow(queue);
    this.searchedAt = now;
    while (budget.left > 0 && this.dueUnread() === undefined && !queue.closed) {
      const first = this.firstUnread(this.searched + 1);
      if (first > queue.last) break;
      budget.left -= CHUNK_COST;
      const chunk = await window.load(first).catch(() => undefined);
      // An unreadable message counts as due, so that it cannot hide the backlog behind it.
      if (chunk === undefined) this.firstDue = { sequence: first, due: 0 };
      for (let sequence = first; chunk && sequence <= chunk.last; sequence = this.firstUnread(sequence + 1)) {
        const due = this.dueOf(chunk.bytes, chunk.offsetOf(sequence));
        if (due < (this.firstDue?.due ?? Number.POSITIVE_INFINITY)) this.firstDue = { sequence, due };
        this.searched = sequence;
        if (--budget.left <= 0 || due <= queue.time()) break;
      }
    }
    window.evict();
    this.update(now);
  }

  /** Returns the time for which the oldest message that no consumer has started has been due, in ms. */
  async dueAge(): Promise<number> {
    const { group, queue } = this;
    const prefetched = (group?.members ?? []).flatMap(({ inFlight }) => inFlight.bufferedRanges[0]?.first ?? []);
    const oldestPrefetched = prefetched.reduce((one, other) => Math.min(one, other), Number.POSITIVE_INFINITY);
    let age = 0;
    for (const sequence of [
      oldestPrefetched,
      group?.states.firstReady(1)?.first,
      this.dueUnread() ?? this.firstUnread(),
    ]) {
      if (sequence === undefined || sequence > queue.last || !this.isDue(sequence)) continue;
      const chunk = await queue.chunks.load(sequence).catch(() => undefined);
      if (chunk !== undefined) age = Math.max(age, queue.time() - this.dueOf(chunk.bytes, chunk.offsetOf(sequence)));
    }
    return age;
  }

  /** Returns the time from which a message waits for a consumer of the group, or Infinity if it never does. */
  private dueOf(bytes: Uint8Array, at: number): number {
    const { group, queue } = this;
    if (group !== undefined && (!isForGroup(bytes, at, group.name) || group.filter?.matches(bytes, at) === false))
      return Number.POSITIVE_INFINITY;
    const { due, expires } = timesOf(bytes, at, queue.options.messageTtl, queue.time());
    // AMQP clients delay a message by letting it expire into a dead letter exchange, in a queue that nobody consumes.
    const isDelayQueue = queue.onDeadLetter !== undefined && group?.hadConsumer !== true;
    return isDelayQueue && Number.isFinite(expires) ? Number.POSITIVE_INFINITY : due;
  }
}
