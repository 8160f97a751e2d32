import { type Header, messageKey, type payload, readU32, singleMessage } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import { Slabs } from '../../core/slabs.js';
import type { CreditHold } from './credit-hold.js';
import { EntryQueue } from './entry-queue.js';
import type { KeptSnapshot } from './kept-snapshot.js';
import { GapEntry, OutboxEntry } from './outbox-entry.js';
import type { OutboxPort } from './outbox-port.js';
import type { Missed, Recipient } from './recipient.js';
import { isNews, SnapshotEntry, type SnapshotOutbox, SnapshotQueue } from './snapshot-queue.js';

/** A subscriber counts as stalled when so many times the outbox's bound was dropped since it last took a response. */
const STALLED = 16;
/** Responses for a stalled subscriber wait in slabs of this part of the outbox's bound. */
const SLABS = 4;

/** How many bytes may wait in an outbox. */
export interface OutboxBound {
  readonly outboxBytes: number;
}

/**
 * Messages that wait for a session's credit, in order, within a bound of bytes. Over the bound each subscriber's `overflow`
 * decides what happens. While there is credit everything goes straight to the session, and nothing is queued, but for what
 * comes while its subscriber still reads what was kept.
 */
export class Outbox extends EntryQueue implements SnapshotOutbox {
  /** Bytes of everything that waits. */
  bytes = 0;
  /** Since when something waits, by the clock. It says nothing while nothing does. */
  waitingSince = 0;
  /** The part of `bytes` that is not responses. */
  controlBytes = 0;
  /** The part of `bytes` that has overflow `block` and withholds no provider's credit. */
  private unheldBytes = 0;
  /** The part of `bytes` that withholds credit from providers. */
  heldBytes = 0;
  /** Set when the session ended, or fell behind and ends with this step: the outbox takes nothing any more. */
  ending = false;
  /** Bytes of responses for a session that was told BYE already, as the dispatcher stops. */
  lateBytes = 0;
  private readonly snapshots: SnapshotQueue;
  /** Snapshots and what waits for credit take turns in being first. */
  private snapshotsFirst = false;
  /** Bytes of entries whose subscriber left, since the memory of all entries was last reviewed. */
  private forgottenBytes = 0;
  /** The waiting entries with overflow `latest`, by subscriber and key. */
  private readonly latest = new Map<Recipient, Map<string, OutboxEntry>>();
  /** Bytes dropped since a response was last sent. */
  private droppedBytes = 0;

  constructor(
    private readonly session: OutboxPort,
    core: Core,
    /** Returns the credit hold of the run that is being delivered, and creates it if need be. */
    private readonly currentHold: () => CreditHold | undefined,
    private readonly bound: OutboxBound = core,
    /** Called when a subscriber has all that waited for it behind a snapshot. */
    private readonly onCaughtUp: () => void = () => {},
  ) {
    super(core);
    this.snapshots = new SnapshotQueue(session, core, this);
  }

  /** Number of keys of which the newest response waits (overflow `latest`). */
  get latestKeys(): number {
    let count = 0;
    for (const keys of this.latest.values()) count += keys.size;
    return count;
  }

  deliver(member: Recipient, buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.ending || this.session.state !== 'open') {
      if (this.session.state === 'leaving') this.lateBytes += end - start;
      return;
    }
    if (end - start > this.session.peerMaxMessage) {
      this.deliverFitting(member, buffer, start, end);
      return;
    }
    if (!this.congested && member.newestEntry === undefined && this.session.credit > 0) {
      this.session.sendData(buffer, start, end, count);
      return;
    }
    this.queue(member, buffer, start, end, count);
  }

  /** Delivers a long run message by message. A message that is larger than the peer takes becomes a gap. */
  private deliverFitting(member: Recipient, buffer: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; ) {
      const next = at + readU32(buffer, at);
      if (next - at <= this.session.peerMaxMessage) this.deliver(member, buffer, at, next, 1);
      else this.miss(member, buffer, at, next, 1);
      at = next;
    }
  }

  /** Sends a control message of a subscription. It keeps its place among the responses and is never dropped. */
  sendControl(member: Recipient, message: Uint8Array): void {
    if (this.ending || this.session.state !== 'open') return;
    const before = member.newestEntry;
    if (before === undefined && !this.congested) {
      this.session.sendEncoded(message);
      return;
    }
    if (before instanceof SnapshotEntry && !before.isRead && isNews(message)) {
      // a client that reads 100,000 snapshots needs no room for the news of each
      before.news = message;
      return;
    }
    this.push(new OutboxEntry(member, message, 0, message.length, 0, undefined, undefined));
    // a peer that takes nothing must not make the outbox grow by control messages
    if (this.controlBytes > this.core.outboxBytes) this.disconnect();
  }

  /** Sends an answer to a request. It waits for nothing but what comes before it for the same subscriber. */
  sendAnswer(member: Recipient, header: Header, written: payload.Written): void {
    const { newestEntry } = member;
    if (newestEntry instanceof GapEntry && newestEntry.older === undefined) this.sendEntry(newestEntry);
    if (member.newestEntry !== undefined) {
      this.sendControl(member, singleMessage(header, written.bytes.subarray(0, written.length)));
      return;
    }
    if (this.ending || this.session.state !== 'open') return;
    this.session.sendWritten(header, written);
  }

  /** Sends what is kept for a subscriber as the session has credit. What comes for it meanwhile waits behind it. */
  sendSnapshot(member: Recipient, snapshot: KeptSnapshot): void {
    if (this.ending || this.session.state !== 'open') {
      snapshot.close();
      return;
    }
    const entry = new SnapshotEntry(member, snapshot);
    const isFirst = entry.older === undefined;
    const isNext = isFirst && !this.congested;
    this.push(entry);
    if (isFirst) this.snapshots.begin(entry);
    if (isNext) this.passAll();
    if (isFirst) this.snapshots.start(entry);
    if (!entry.discarded) snapshot.hold();
  }

  private queue(member: Recipient, buffer: Uint8Array, start: number, end: number, count: number): void {
    switch (member.overflow) {
      case 'block':
        this.pushBlocking(member, buffer, start, end, count);
        return;
      case 'latest':
        for (let at = start; at < end; at += readU32(buffer, at)) this.queueLatest(member, buffer, at);
        return;
      case 'disconnect':
        if (this.bytes + end - start > this.bound.outboxBytes) this.disconnect();
        else this.enqueue(member, buffer, start, end, count, undefined);
        return;
      case 'dropOldest':
        if (this.makeRoom(end - start)) this.enqueue(member, buffer, start, end, count, undefined);
        else this.miss(member, buffer, start, end, count);
    }
  }

  /**
   * Queues a run and withholds its provider's credit. A run that a return handler's timer sends has no provider to slow
   * down, so the outbox's bound ends the session.
   */
  private pushBlocking(member: Recipient, buffer: Uint8Array, start: number, end: number, count: number): void {
    const hold = this.currentHold();
    this.enqueue(member, buffer, start, end, count, hold);
    if (this.unheldBytes > this.bound.outboxBytes) this.disconnect();
  }

  private disconnect(): void {
    this.ending = true;
    this.clear();
    this.core.disconnect(this.session);
  }

  /** Queues a response in place of an older one of the same key. */
  private queueLatest(member: Recipient, buffer: Uint8Array, at: number): void {
    const end = at + readU32(buffer, at);
    const key = messageKey(buffer, at);
    const older = this.latest.get(member)?.get(key);
    if (older !== undefined) {
      this.discard(older);
      this.core.counters.conflated++;
      member.conflate();
    }
    if (!this.makeRoom(end - at)) {
      this.miss(member, buffer, at, end, 1);
      return;
    }
    const entry = this.enqueue(member, buffer, at, end, 1, undefined, key);
    this.rememberKey(member, key, entry);
  }

  private rememberKey(member: Recipient, key: string, entry: OutboxEntry): void {
    const keys = this.latest.get(member);
    if (keys === undefined) this.latest.set(member, new Map([[key, entry]]));
    else keys.set(key, entry);
  }

  private forgetKey(member: Recipient, key: string, entry: OutboxEntry): void {
    const keys = this.latest.get(member);
    if (keys?.get(key) !== entry) return;
    keys.delete(key);
    if (keys.size === 0) this.latest.delete(member);
  }

  /** Drops the oldest droppable responses until `bytes` fit. Returns whether they do. */
  private makeRoom(bytes: number): boolean {
    const bound = this.bound.outboxBytes;
    while (this.bytes + bytes > bound) {
      const index = this.findDroppable();
      if (index < 0) break;
      this.drop(index);
    }
    if (this.droppedBytes > bound * STALLED) this.slabs ??= new Slabs(this.core, Math.ceil(bound / SLABS));
    return this.bytes + bytes <= bound;
  }

  /** Drops what waits, and leaves a gap in its place. */
  private drop(index: number): void {
    const entry = this.at(index);
    const { member, older, count } = entry;
    member.miss(count);
    const gap = older instanceof GapEntry ? older : GapEntry.before(entry);
    gap.add(entry.buffer, entry.start, entry.end, count);
    if (gap !== older) this.replace(index, gap);
    this.droppedBytes += entry.bytes;
    this.discard(entry);
  }

  /** A subscriber does not get what comes now. It is notified behind everything that waits for it. */
  private miss(member: Recipient, buffer: Uint8Array, start: number, end: number, count: number): void {
    member.miss(count);
    const { newestEntry } = member;
    const gap = newestEntry instanceof GapEntry ? newestEntry : new GapEntry(member);
    gap.add(buffer, start, end, count);
    if (gap === newestEntry) return;
    if (newestEntry === undefined && !this.congested && this.session.credit > 0) {
      gap.discard();
      member.sendGap(gap.missed, true);
    } else this.push(gap);
  }

  /** Sends a GAP, in its place, for what is counted as missed already. */
  sendGap(member: Recipient, missed: Missed): void {
    this.push(new GapEntry(member, missed));
  }

  /** Queues a run by reference to its buffer. What still waits at the end of the step may be copied out of it then. */
  private enqueue(
    member: Recipient,
    buffer: Uint8Array,
    start: number,
    end: number,
    count: number,
    hold: CreditHold | undefined,
    key?: string,
  ): OutboxEntry {
    const entry = new OutboxEntry(member, buffer, start, end, count, hold, key);
    this.push(entry);
    this.reviewNewest();
    hold?.retain();
    return entry;
  }

  private push(entry: OutboxEntry): void {
    if (!this.waiting) this.waitingSince = this.core.roughNow();
    this.append(entry, this.snapshots.has(entry.member));
    this.account(entry, entry.bytes);
    // what waits before an answer is part of the number that the answer says, so nothing behind it replaces that
    if (entry.isAnswer) this.latest.delete(entry.member);
  }

  private account({ member, count, hold }: OutboxEntry, bytes: number): void {
    this.bytes += bytes;
    if (count === 0) this.controlBytes += bytes;
    else if (hold !== undefined) this.heldBytes += bytes;
    else if (member.overflow === 'block') this.unheldBytes += bytes;
  }

  /** Frees the bytes of an entry. Its place is freed when the queue comes to it, or with the next sweep. */
  discard(entry: OutboxEntry): void {
    const { member, key } = entry;
    this.remove(entry);
    if (key !== undefined) this.forgetKey(member, key, entry);
    this.account(entry, -entry.bytes);
    entry.hold?.release();
  }

  /** Sends what waits, as far as the session's new credit allows. */
  drain(): void {
    const { snapshots } = this;
    if (snapshots.size > 0 && this.congested) {
      const half = this.session.credit / 2;
      this.snapshotsFirst = !this.snapshotsFirst;
      if (this.snapshotsFirst) snapshots.serve(half);
      else this.sendWaiting(half);
    }
    this.sendWaiting(0);
    snapshots.serve(0);
    this.compact();
  }

  private sendWaiting(minCredit: number): void {
    const { snapshots } = this;
    while (this.congested && this.session.state === 'open') {
      const entry = this.peek();
      if (!entry.discarded && !snapshots.has(entry.member)) {
        if (entry instanceof SnapshotEntry) snapshots.begin(entry);
        else if (entry.count > 0 && this.session.credit <= minCredit) break;
        else this.sendEntry(entry);
      }
      this.pass();
    }
  }

  sendEntry(entry: OutboxEntry): void {
    const { member, buffer, start, end } = entry;
    this.discard(entry);
    if (member.left) return;
    if (entry.count === 0) {
      if (entry instanceof GapEntry) member.sendGap(entry.missed, member.newestEntry === undefined);
      else this.session.sendEncoded(buffer);
      return;
    }
    this.droppedBytes = 0;
    this.slabs = undefined;
    this.session.sendData(buffer, start, end, entry.count);
  }

  caughtUp(): void {
    this.compact();
    this.onCaughtUp();
  }

  /** Discards the entries of a subscriber that left. */
  forget(member: Recipient): void {
    this.snapshots.forget(member);
    while (member.newestEntry !== undefined) {
      this.forgottenBytes += member.newestEntry.bytes;
      this.discard(member.newestEntry);
    }
    if (this.forgottenBytes <= this.core.outboxBytes) return;
    this.forgottenBytes = 0;
    this.reviewAll();
  }

  /** Hands what waits for a subscriber over to another outbox, in order. */
  handOver(member: Recipient, other: Outbox): void {
    const entries: OutboxEntry[] = [];
    for (let entry = member.newestEntry; entry !== undefined; entry = entry.older) entries.push(entry);
    this.snapshots.forget(member);
    for (const entry of entries.reverse()) {
      if (entry instanceof SnapshotEntry) {
        const { isRead, news } = entry;
        const snapshot = entry.take();
        this.discard(entry);
        // it begins when the other outbox is drained; behind one that was read nothing has to wait
        if (!isRead) other.push(new SnapshotEntry(member, snapshot, news));
        continue;
      }
      if (entry instanceof GapEntry) {
        this.discard(entry);
        other.push(new GapEntry(member, entry.missed));
        continue;
      }
      const { start, end, isInSlab, hold } = entry;
      const buffer = isInSlab ? entry.buffer.slice(start, end) : entry.buffer;
      // retained for the other outbox, before `discard` releases it here
      hold?.retain();
      this.discard(entry);
      other.adopt(entry, buffer, isInSlab ? 0 : start);
    }
    other.trim();
  }

  /** Queues what an entry of another outbox was about; its bytes are at `start` of `buffer`. */
  private adopt({ member, bytes, count, hold, key }: OutboxEntry, buffer: Uint8Array, start: number): void {
    const entry = new OutboxEntry(member, buffer, start, start + bytes, count, hold, key);
    this.push(entry);
    this.reviewNewest();
    if (key !== undefined) this.rememberKey(member, key, entry);
  }

  /** The bound has become lower. */
  trim(): void {
    if (this.bytes > this.bound.outboxBytes) this.makeRoom(0);
  }

  /** The session is gone: discards everything, and takes nothing any more. */
  close(): void {
    this.ending = true;
    this.clear();
  }

  private clear(): void {
    this.empty();
    this.snapshots.clear();
    this.latest.clear();
  }
}
