import { Outbox } from './outbox.js';
import type { OutboxEntry } from './outbox-entry.js';
import type { Recipient } from './recipient.js';
import { SnapshotEntry } from './snapshot-queue.js';

/** Number of bytes that each subscriber may send in its turn. */
const TURN_BYTES = 4096;

/** Consecutive responses to one subscriber that newer ones no longer replace. */
interface Round {
  readonly last: OutboxEntry;
  /** Time since which the round's oldest change has been waiting, in ms. */
  readonly since: number;
}

/**
 * The outbox of paced subscribers that need only the current state. They share the link equally, so that a large table
 * does not hold up a small one. With the overflow policy `latest`, each sends in rounds, because a replaced response
 * goes to the end of the queue, where a key that changes all the time would stay forever. A table is a state that its
 * provider has had only between rounds, so a round is as late as its oldest change, and tables keep deleted rows until
 * it ends.
 */
export class StateOutbox extends Outbox {
  /** The oldest entry of each subscriber that has any, in the order of their turns. */
  private readonly oldest = new Map<Recipient, OutboxEntry>();
  /** Number of bytes that a subscriber has sent beyond its turns. */
  private readonly debts = new WeakMap<Recipient, number>();
  private readonly rounds = new WeakMap<Recipient, Round>();
  /** The subscribers that have had a response skipped since they were last sent everything. */
  private readonly skipping = new WeakSet<Recipient>();

  protected override append(entry: OutboxEntry, isServed: boolean): void {
    super.append(entry, isServed);
    if (!this.oldest.has(entry.member)) this.oldest.set(entry.member, entry);
  }

  override discard(entry: OutboxEntry): void {
    const { member } = entry;
    // A gap may have been put in front of the entry.
    const next = entry.older ?? entry.newer;
    if (this.oldest.get(member) === entry) {
      if (next === undefined) this.oldest.delete(member);
      else this.oldest.set(member, next);
    }
    super.discard(entry);
  }

  override moveTo(member: Recipient, other: Outbox): void {
    this.endRound(member);
    super.moveTo(member, other);
    // The subscriber's list has continued with the moved entries, which belong to the other outbox.
    this.oldest.delete(member);
  }

  protected override sendWaiting(minCredit: number): void {
    const { session, snapshots, oldest, debts } = this;
    // The loop reaches a subscriber again after it has been moved to the end.
    for (const [member, entry] of oldest) {
      if (session.state !== 'open' || session.credit <= minCredit) break;
      if (snapshots.has(member)) continue;
      if (entry instanceof SnapshotEntry) {
        snapshots.begin(entry);
        continue;
      }
      let debt = Math.max(0, debts.get(member) ?? 0) - TURN_BYTES;
      let next: OutboxEntry | undefined = entry;
      for (; next !== undefined && !(next instanceof SnapshotEntry) && debt < 0; next = oldest.get(member)) {
        debt += next.bytes;
        this.sendEntry(next);
      }
      debts.set(member, debt);
      oldest.delete(member);
      if (next !== undefined) oldest.set(member, next);
    }
    super.sendWaiting(minCredit);
  }

  protected override conflate(member: Recipient): void {
    this.skipping.add(member);
    super.conflate(member);
  }

  override sendEntry(entry: OutboxEntry): void {
    const { member, count } = entry;
    if (count === 0 || member.overflow !== 'latest') this.endRound(member);
    else {
      const { since, last } = this.roundOf(entry);
      entry.since = since;
      if (entry !== last && entry.isTombstone && this.skipping.has(member)) member.reportRound?.(true);
    }
    super.sendEntry(entry);
    if (this.rounds.get(member)?.last.discarded) this.endRound(member);
    if (member.newestEntry === undefined) this.skipping.delete(member);
  }

  private roundOf(entry: OutboxEntry): Round {
    const { member } = entry;
    const current = this.rounds.get(member);
    if (current !== undefined) return current;
    let last = entry;
    let { since } = entry;
    while (last.newer !== undefined && last.newer.count > 0) {
      last = last.newer;
      since = Math.min(since, last.since);
    }
    if (this.isReplaceable(entry) || this.isReplaceable(last)) this.latest!.delete(member);
    const round = { last, since };
    this.rounds.set(member, round);
    return round;
  }

  private isReplaceable(entry: OutboxEntry): boolean {
    return entry.key !== undefined && this.latest?.get(entry.member)?.get(entry.key) === entry;
  }

  private endRound(member: Recipient): void {
    if (this.rounds.delete(member)) member.reportRound?.(false);
  }
}
