import { Fifo, Flag, OFFSET, type Resumable, Type, writeU32 } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import { type KeptSnapshot, NOTHING_KEPT } from './kept-snapshot.js';
import { NOTHING, OutboxEntry } from './outbox-entry.js';
import type { OutboxPort } from './outbox-port.js';
import type { Recipient } from './recipient.js';

/** After so many bytes of one snapshot the next one has its turn. */
const TURN_BYTES = 64 * 1024;
/** The clock is read after so many responses and snapshots. */
const CLOCK_EVERY = 64;
/** Snapshots are read for so long at once, ms. The rest goes on in later turns. */
const LONGEST_PART = 5;

/** The place of a snapshot in an outbox. What waits behind it for the same subscriber is sent after it. */
export class SnapshotEntry extends OutboxEntry {
  /** Set when the subscriber has all of it. */
  isRead = false;

  constructor(
    member: Recipient,
    public snapshot: KeptSnapshot,
    /** A STATUS or END that came meanwhile, with nothing else waiting: only the newest one matters. */
    public news: Uint8Array | undefined = undefined,
  ) {
    super(member, NOTHING, 0, 0, 0, undefined, undefined);
  }

  /** Takes out what is still to be read, for another entry. Nothing of it is sent or closed from here any more. */
  take(): KeptSnapshot {
    const { snapshot } = this;
    this.snapshot = NOTHING_KEPT;
    return snapshot;
  }

  override discard(): void {
    super.discard();
    this.snapshot.close();
  }
}

/** What the queue needs of its outbox. */
export interface SnapshotOutbox {
  /** Sends an entry, or drops it where its subscriber left. */
  sendEntry(entry: OutboxEntry): void;
  discard(entry: OutboxEntry): void;
  /** A subscriber has everything that waited for it. */
  caughtUp(): void;
}

/**
 * The snapshots of a session that are being read. They take turns, so that small ones are not held up by long ones, and
 * need no memory for what they have still to send.
 */
export class SnapshotQueue implements Resumable {
  private readonly waiting = new Fifo<SnapshotEntry>();
  /** Subscribers of whom everything that waits is sent from here. */
  private readonly readers = new Set<Recipient>();
  private untilClock = CLOCK_EVERY;

  constructor(
    private readonly session: OutboxPort,
    private readonly core: Core,
    private readonly outbox: SnapshotOutbox,
  ) {}

  get size(): number {
    return this.readers.size;
  }

  has(member: Recipient): boolean {
    return this.readers.size > 0 && this.readers.has(member);
  }

  /** Begins with a snapshot before which nothing waits for its subscriber any more. It is sent when it has its turn. */
  begin(entry: SnapshotEntry): void {
    this.readers.add(entry.member);
    this.waiting.push(entry);
  }

  /** Sends what can be sent now of a snapshot that has just begun: all of it in most cases. */
  start(entry: SnapshotEntry): void {
    if (this.waiting.size === 1) {
      this.serve(0);
      return;
    }
    // one from which the filter lets nothing pass needs no credit
    const until = this.core.now() + LONGEST_PART;
    while (this.send(entry, Number.POSITIVE_INFINITY) && !entry.discarded) if (this.core.now() >= until) return;
  }

  forget(member: Recipient): void {
    this.readers.delete(member);
  }

  clear(): void {
    this.readers.clear();
    this.waiting.take();
    this.core.context.turns.remove(this);
  }

  /** Sends until no more than `minCredit` bytes of credit are left. */
  serve(minCredit: number): void {
    if (this.waiting.size === 0) return;
    if (this.work(minCredit, this.core.now() + LONGEST_PART)) this.core.context.turns.add(this);
  }

  resume(until: number): boolean {
    return this.work(0, until);
  }

  /** Returns whether there is more to do now, for which the time was too short. */
  private work(minCredit: number, until: number): boolean {
    if (this.session.state !== 'open') return false;
    for (let entry = this.waiting.peek(); entry !== undefined; entry = this.waiting.peek()) {
      if (!entry.discarded) {
        const goesOn = this.send(entry, minCredit);
        if (!goesOn) return false;
      }
      // one that has more to send stands behind the others
      this.waiting.shift();
      if (!entry.discarded) this.waiting.push(entry);
      if (this.isLate(until)) return this.waiting.size > 0;
    }
    return false;
  }

  private isLate(until: number): boolean {
    if (--this.untilClock > 0) return false;
    this.untilClock = CLOCK_EVERY;
    return this.core.now() >= until;
  }

  /** Gives a snapshot its turn. Returns false if the credit is used up. */
  private send(first: SnapshotEntry, minCredit: number): boolean {
    const { session } = this;
    const { member } = first;
    if (!first.isRead) {
      const goesOn = this.read(first, minCredit);
      if (!first.isRead) return goesOn;
    }
    // the entry stays in front until all that came meanwhile is sent, too
    for (let entry = first.newer; entry !== undefined; entry = first.newer) {
      if (entry instanceof SnapshotEntry) {
        this.outbox.discard(first);
        this.waiting.push(entry);
        return true;
      }
      if (entry.count > 0 && session.credit <= minCredit) return false;
      this.outbox.sendEntry(entry);
    }
    this.readers.delete(member);
    this.outbox.discard(first);
    this.outbox.caughtUp();
    return true;
  }

  /** Sends a part of what is kept, and the end if there is no more. Returns false if the credit is used up. */
  private read(entry: SnapshotEntry, minCredit: number): boolean {
    const { session } = this;
    const { snapshot } = entry;
    let bytes = 0;
    while (bytes < TURN_BYTES) {
      const message = snapshot.look();
      if (message === undefined) {
        if (!snapshot.isOver) {
          this.untilClock = 0;
          return true;
        }
        for (const last of snapshot.end()) session.sendEncoded(last);
        if (entry.news !== undefined) session.sendEncoded(entry.news);
        entry.news = undefined;
        entry.isRead = true;
        snapshot.close();
        return true;
      }
      if (session.credit <= minCredit) return false;
      if (message.length > session.peerMaxMessage) snapshot.miss(message);
      else this.sendKept(message, snapshot);
      snapshot.advance(message.length);
      bytes += message.length;
      this.untilClock--;
    }
    return true;
  }

  private sendKept(message: Uint8Array, snapshot: KeptSnapshot): void {
    const gap = snapshot.takeGap();
    if (gap !== undefined) this.session.sendEncoded(gap);
    const at = this.session.reserveData(message.length);
    const { target } = this.session;
    target.set(message, at);
    target[at + OFFSET.flags] = message[OFFSET.flags]! | Flag.SNAPSHOT;
    writeU32(target, at + OFFSET.line, snapshot.line);
  }
}

/** Whether a newer message of the same kind, or an END, makes this one needless. */
export function isNews(message: Uint8Array): boolean {
  const type = message[OFFSET.type];
  return type === Type.STATUS || type === Type.END;
}
