import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { ReadyBytes } from './ready-bytes.js';

/** A bound makes no more dead letters while so many are on their way. */
const MAX_DEAD = 10_000;

/** The messages of a group that wait for a consumer: what is dropped of them, and who is notified when none waits. */
export class ReadyMessages {
  private waited = false;
  private checking = false;
  private readyBytes: ReadyBytes | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** The group has delivered what its members take. */
  check(): void {
    const { group } = this;
    const { maxReady, maxReadyBytes, drained, checked } = group.rules;
    if (this.checking || (maxReady + maxReadyBytes === 0 && drained === undefined && checked === undefined)) return;
    this.checking = true;
    let excess = maxReady === 0 ? 0 : group.readyCount - maxReady;
    if (maxReadyBytes > 0) excess = Math.max(excess, this.sizes.excess(maxReadyBytes));
    const room = MAX_DEAD - group.deadLetterer.size;
    if (excess > 0 && room > 0) this.drop(Math.min(excess, room), 'maxlen');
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

  /** Bytes of the messages that wait, for a group with a bound for them. */
  get bytes(): number {
    return this.sizes.total;
  }

  /**
   * Drops the oldest messages that wait, and none that is in flight. Unless they were `purged` they become dead letters. Returns how
   * many there were.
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

  /** The first messages that the group has not read yet, at most `max`. */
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
    if (reason === 'purged') group.settle(first, last);
    else group.reject([{ first, last }], reason);
    return last - first + 1;
  }
}
