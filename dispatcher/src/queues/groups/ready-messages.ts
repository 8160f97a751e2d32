import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { ReadyBytes } from './ready-bytes.js';

/**
 * Enforcement of a queue's length limit pauses while this many messages are waiting to be moved to the dead letter
 * queue.
 */
const MAX_DEAD = 10_000;

/** Enforces the length limits on a group's ready messages, and reports when the backlog becomes empty. */
export class ReadyMessages {
  private waited = false;
  private checking = false;
  private readyBytes: ReadyBytes | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** Enforces the queue length limits and invokes the consumer group's callbacks. Called after each delivery round. */
  check(): void {
    const { group } = this;
    const { maxReady, maxReadyBytes, drained, checked } = group.rules;
    if (this.checking || (maxReady + maxReadyBytes === 0 && drained === undefined && checked === undefined)) return;
    if (group.rules.defersLimits?.()) return;
    this.checking = true;
    let excess = maxReady === 0 ? 0 : group.readyCount - maxReady;
    if (maxReadyBytes > 0) excess = Math.max(excess, this.sizes.excess(maxReadyBytes));
    const capacity = MAX_DEAD - group.pendingDeadLetters;
    if (excess > 0 && capacity > 0) this.drop(Math.min(excess, capacity), 'maxlen');
    group.rules.checked?.();
    this.checking = false;
    const waits = group.readyCount > 0;
    const { waited } = this;
    this.waited = waits;
    if (waited && !waits) group.rules.drained?.();
  }

  private get sizes(): ReadyBytes {
    this.readyBytes ??= new ReadyBytes(this.group);
    return this.readyBytes;
  }

  /** Upper bound on the size of the ready messages, in bytes. Intended for groups with a byte limit. */
  get bytes(): number {
    return this.sizes.total;
  }

  /** Lower bound on that size. Both are exact once the sizes of the messages from before a restart have been read. */
  get measuredBytes(): number {
    return this.sizes.measured;
  }

  close(): void {
    this.readyBytes?.close();
  }

  /**
   * Drops the oldest ready messages and returns their number. The messages are dead-lettered unless the reason is
   * `purged`. In-flight messages are not affected.
   */
  drop(count: number, reason: string): number {
    const { group } = this;
    const { states, queue } = group;
    if (reason === 'purged') states.endDelays(Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY);
    let dropped = 0;
    while (dropped < count && states.readyCount > 0) {
      const { first, last } = states.firstReady(count - dropped)!;
      dropped += this.dropRange({ first, last }, reason);
    }
    for (const range of this.unread(count - dropped)) {
      if (range.first > group.next) group.settle(group.next, range.first - 1);
      group.advanceTo(range.last + 1);
      dropped += this.dropRange(range, reason);
    }
    if (reason !== 'purged') queue.counters.dropped += dropped;
    return dropped;
  }

  /** Like `drop`, and also drops the messages that SDK consumers in the group of the AMQP consumers have not started. */
  purge(count: number): number {
    const { group } = this;
    let dropped = this.drop(count, 'purged');
    for (const member of group.members) {
      for (const { first, last } of member.inFlight.unstarted()) {
        dropped += group.states.countOpen(first, last);
        group.settle(first, last);
      }
      member.askToHandBack();
    }
    group.queue.host.noteDeleted(group.queue, dropped, 'the queue was purged', group.name);
    return dropped;
  }

  /** Returns the ranges of the first `max` unread messages. */
  private unread(max: number): Range[] {
    const { queue, next } = this.group;
    const found: Range[] = [];
    let left = max;
    for (const { first, last } of queue.removed.holes(next, queue.last)) {
      if (left <= 0) break;
      const range = { first, last: Math.min(last, first + left - 1) };
      found.push(range);
      left -= range.last - first + 1;
    }
    return found;
  }

  private dropRange({ first, last }: Range, reason: string): number {
    const { group } = this;
    if (reason === 'purged') {
      // Other groups would still receive the messages.
      if (group.queue.groups.size === 1) group.queue.releaseIds(first, last);
      group.settle(first, last);
    } else group.reject([{ first, last }], reason);
    return last - first + 1;
  }
}
