import type { Range } from '../ranges.js';
import { GapCursor } from '../recorded-gaps.js';
import type { Group } from './group.js';
import type { LostMessages } from './group-record.js';

/**
 * Reports the messages that were deleted before a group received them, at once or to its next consumers, and the gaps
 * of a recording.
 */
export class GroupLosses {
  /** Reported one by one, because a consumer without a group still waits for the messages between them. */
  private missed: Range[] | undefined = undefined;
  /** The number of the last gap of a recording before a group that has started at the end of the queue. */
  private skippedGap = 0;

  constructor(
    private readonly group: Group,
    public unreported: LostMessages,
  ) {}

  /** Notes that a new group, which asked for all messages after its position, will miss those that are deleted already. */
  missRemoved(): void {
    const { queue, next, isNamed } = this.group;
    const missed = [...queue.removed.overlapping(next, queue.last)].map(({ first, last }) => ({
      first: Math.max(first, next),
      last,
    }));
    if (!isNamed) {
      this.missed = missed;
      return;
    }
    for (const { first, last } of missed) this.addUnreported(last - first + 1, first, last);
    // The messages that an operator has withdrawn are no loss, although they may lie within the reported range.
    const count = Math.min(this.unreported.count, queue.last - queue.depth - queue.withdrawn);
    this.unreported = count > 0 ? { ...this.unreported, count } : { count: 0, first: 0, last: 0 };
  }

  skipRecorded(): void {
    this.skippedGap = this.group.queue.gaps?.before(Number.POSITIVE_INFINITY)?.number ?? 0;
  }

  /** A gap has no acknowledgement, so each new consumer learns of it until the group has finished the following message. */
  newGapCursor(): GapCursor {
    const { queue, position } = this.group;
    return new GapCursor(queue, Math.max(this.skippedGap, queue.gaps?.before(position)?.number ?? 0));
  }

  /** Reports the gaps that the group has reached, which no delivery may follow for long. */
  reportRecorded(): void {
    const { queue, states, members, next } = this.group;
    if (queue.gaps === undefined || states.readyCount + states.heldCount > 0) return;
    for (const { port } of members) port.reached?.(next);
  }

  /** See `Group.skipTo`. */
  skip(from: number, to: number, reason: string): void {
    const { group } = this;
    const { states, queue, members, next } = group;
    const start = Math.max(from, states.position + 1);
    if (start > to) return;
    const unread = states.waitingCount > 0 ? start : Math.max(start, next);
    let lost = states.countOpen(start, to);
    if (next <= to) lost -= queue.removed.countIn(Math.max(start, next), to);
    for (const member of members) for (const part of member.inFlight.all()) lost -= overlap(part, start, to);
    // A group that has earlier messages to read passes over these when it reaches them.
    if (start <= next) {
      group.advanceTo(Math.max(next, to + 1));
      group.settle(start, to);
    }
    group.changed();
    if (lost <= 0) return;
    if (reason === 'damaged') queue.host.noteDeleted(queue, lost, 'the store cannot read them', group.name);
    for (const { port } of members) port.lost(lost, unread, to, reason);
    if (members.length === 0) this.addUnreported(lost, unread, to);
  }

  private addUnreported(count: number, first: number, last: number): void {
    const { unreported } = this;
    this.unreported = { count: unreported.count + count, first: unreported.first || first, last };
  }

  /** See `Group.notifyLost`. */
  notify(): void {
    const { count, first, last } = this.unreported;
    for (const { port } of count > 0 || this.missed !== undefined ? this.group.members : []) {
      if (count > 0) port.lost(count, first, last, 'retention');
      for (const range of this.missed ?? [])
        port.lost(range.last - range.first + 1, range.first, range.last, 'deleted');
    }
    this.missed = undefined;
    if (count === 0) return;
    this.unreported = { count: 0, first: 0, last: 0 };
    this.group.changed();
  }
}

function overlap({ first, last }: Range, from: number, to: number): number {
  return Math.max(0, Math.min(last, to) - Math.max(first, from) + 1);
}
