import { Fifo, type Resumable } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { Scan } from '../../core/scan-scheduler.js';
import { NOTHING, OutboxEntry } from './outbox-entry.js';
import type { OutboxPort } from './outbox-port.js';
import type { Recipient } from './recipient.js';
import { EMPTY_SNAPSHOT, type Snapshot, STEP_ROWS } from './snapshot-source.js';

/** Bytes sent from one snapshot before moving on to the next snapshot. */
const TURN_BYTES = 64 * 1024;
/** Number of responses or snapshots processed between two clock reads. */
const CLOCK_EVERY = 64;
/** Maximum time for sending snapshots synchronously, in ms. The rest is sent in later time slices. */
const MAX_SLICE_MS = 5;
/** Filtering this many responses costs about as much as their request, so it is not scheduled. */
const FEW_ROWS = 16;

/** Marks the position of a snapshot in an outbox. Later entries for the same subscriber are sent after the snapshot. */
export class SnapshotEntry extends OutboxEntry {
  /** True once the whole snapshot has been sent. */
  isRead = false;
  /** Whether the entry is in its session's round-robin. */
  isListed = false;
  /** Set once the snapshot needs the time that all sessions share. */
  scan: Scan | undefined = undefined;
  /** Why the latest step of the snapshot has ended. */
  pause: 'notStarted' | 'credit' | 'stepLimit' = 'notStarted';

  constructor(
    member: Recipient,
    public snapshot: Snapshot,
    /**
     * The latest STATUS message, to be sent after the snapshot. The message is kept here only if no other
     * message is queued for the subscriber.
     */
    public status: Uint8Array | undefined = undefined,
  ) {
    super(member, NOTHING, 0, 0, 0, undefined, undefined);
  }

  /**
   * Removes and returns the snapshot, so that another outbox entry can continue sending it. This entry then neither
   * sends nor closes the snapshot.
   */
  take(): Snapshot {
    const { snapshot } = this;
    this.snapshot = EMPTY_SNAPSHOT;
    return snapshot;
  }

  override discard(): void {
    super.discard();
    if (!this.isRead) this.scan?.abandon();
    this.snapshot.close();
  }
}

/** The part of the outbox that `SnapshotQueue` uses. */
export interface SnapshotOutbox {
  /** Sends an entry, or drops the entry if its subscription was cancelled. */
  sendEntry(entry: OutboxEntry): void;
  discard(entry: OutboxEntry): void;
  /** Called when a subscriber has received its snapshot and all messages queued after the snapshot. */
  caughtUp(member: Recipient): void;
}

/**
 * Sends a session's snapshots round-robin, so that a large snapshot does not delay small ones. Snapshots are read
 * directly from the stream's retained responses, so unsent responses use no extra memory. A snapshot leaves
 * the round-robin while it waits for time in `ScanScheduler`.
 */
export class SnapshotQueue implements Resumable {
  private readonly waiting = new Fifo<SnapshotEntry>();
  /**
   * Subscribers with a snapshot in progress. `SnapshotQueue` sends not only their snapshots but also their other
   * buffered messages.
   */
  private readers: Map<Recipient, SnapshotEntry> | undefined = undefined;
  private untilClock = CLOCK_EVERY;

  constructor(
    private readonly session: OutboxPort,
    private readonly core: Core,
    private readonly outbox: SnapshotOutbox,
  ) {}

  get size(): number {
    return this.readers?.size ?? 0;
  }

  has(member: Recipient): boolean {
    return this.size > 0 && this.readers!.has(member);
  }

  /**
   * Starts sending a snapshot, in turn with the session's other snapshots. All earlier messages to its subscriber must
   * have been sent.
   */
  begin(entry: SnapshotEntry): void {
    this.readers ??= new Map();
    this.readers.set(entry.member, entry);
    this.list(entry);
  }

  private list(entry: SnapshotEntry): void {
    if (entry.isListed || entry.discarded) return;
    entry.isListed = true;
    this.waiting.push(entry);
  }

  /** Sends as much of a new snapshot as possible right away, which is usually the whole snapshot. */
  start(entry: SnapshotEntry): void {
    if (this.waiting.size === 1) {
      this.serve(0);
      return;
    }
    // Try to send even without flow-control credit, because a snapshot needs none if the filter rejects all its
    // responses.
    const until = this.core.now() + MAX_SLICE_MS;
    while (this.mayStep(entry) && this.send(entry, Number.POSITIVE_INFINITY)) if (this.core.now() >= until) return;
  }

  /** Ends a scheduled snapshot whose request has left, so that the subscriber's other requests do not wait for it. */
  requestLeft(member: Recipient): void {
    const entry = this.readers?.get(member);
    if (entry?.scan?.isScheduled !== true || !entry.snapshot.isOver) return;
    entry.scan.abandon();
    this.list(entry);
    this.core.context.turns.add(this);
  }

  forget(member: Recipient): void {
    this.readers?.delete(member);
  }

  clear(): void {
    this.readers = undefined;
    this.waiting.take();
    this.core.context.turns.remove(this);
  }

  /** Sends snapshots until the session's credit has dropped to `minCredit` bytes. */
  serve(minCredit: number): void {
    if (this.waiting.size === 0) return;
    if (this.work(minCredit, this.core.now() + MAX_SLICE_MS)) this.core.context.turns.add(this);
  }

  resume(until: number): boolean {
    return this.work(0, until, true);
  }

  /** Sends snapshots until the deadline. Returns true if time ran out while there was still work and credit. */
  private work(minCredit: number, until: number, isDeferred = false): boolean {
    if (this.session.state !== 'open') return false;
    for (let entry = this.waiting.peek(); entry !== undefined; entry = this.waiting.peek()) {
      const mayStep = this.mayStep(entry, isDeferred);
      if (mayStep && !this.send(entry, minCredit)) return false;
      // Move an unfinished snapshot to the back of the queue.
      this.waiting.shift();
      entry.isListed = false;
      if (mayStep) this.list(entry);
      if (this.isLate(until)) return this.waiting.size > 0;
    }
    return false;
  }

  /**
   * Returns whether the next part of a snapshot may be sent now. If it has to wait for time, it is scheduled.
   * @param isDeferred Whether the session has used up its own `MAX_SLICE_MS`, which is for unfiltered snapshots.
   */
  private mayStep(entry: SnapshotEntry, isDeferred = false): boolean {
    if (entry.discarded || entry.scan?.isScheduled) return false;
    const { code, rows, isFiltered, isOver } = entry.snapshot;
    if (isOver || !(isFiltered || isDeferred)) return true;
    if (rows <= FEW_ROWS && entry.pause !== 'stepLimit') return true;
    entry.scan ??= new Scan(code, rows, () => this.stepScheduled(entry));
    // New credit is urgent because live responses may use it up before the next time slice.
    const isUrgent = entry.pause === 'notStarted' ? rows < STEP_ROWS : entry.pause === 'credit';
    return this.core.scans.admit(entry.scan, isUrgent);
  }

  private stepScheduled(entry: SnapshotEntry): boolean {
    if (this.session.state !== 'open') return false;
    if (this.send(entry, 0) && !entry.discarded) return true;
    // Either this snapshot waits for credit, or the subscriber's next one may have begun.
    this.list(entry);
    if (entry.discarded && this.waiting.size > 0) this.core.context.turns.add(this);
    return false;
  }

  private isLate(until: number): boolean {
    if (--this.untilClock > 0) return false;
    this.untilClock = CLOCK_EVERY;
    return this.core.now() >= until;
  }

  /** Sends the next part of one snapshot. Returns false if the credit is used up. */
  private send(first: SnapshotEntry, minCredit: number): boolean {
    const { session } = this;
    const { member } = first;
    if (!first.isRead) {
      const hasCredit = this.read(first, minCredit);
      first.pause = hasCredit ? 'stepLimit' : 'credit';
      if (!first.isRead) return hasCredit;
    }
    // Send the messages that were queued behind the snapshot. The snapshot's entry stays in the list until they have
    // all been sent.
    for (let entry = first.newer; entry !== undefined; entry = first.newer) {
      if (entry instanceof SnapshotEntry) {
        this.outbox.discard(first);
        this.begin(entry);
        return true;
      }
      if (entry.count > 0 && session.credit <= minCredit) return false;
      this.outbox.sendEntry(entry);
    }
    this.readers?.delete(member);
    this.outbox.discard(first);
    this.outbox.caughtUp(member);
    return true;
  }

  /** Sends a batch of retained responses, followed by SNAPSHOT_END if none remain. Returns false if out of credit. */
  private read(entry: SnapshotEntry, minCredit: number): boolean {
    const { session } = this;
    const { snapshot } = entry;
    let bytes = 0;
    while (bytes < TURN_BYTES) {
      const message = snapshot.peek();
      if (message === undefined) {
        if (!snapshot.isOver) {
          this.untilClock = 0;
          return true;
        }
        for (const last of snapshot.end()) session.sendEncoded(last);
        if (entry.status !== undefined) session.sendEncoded(entry.status);
        entry.status = undefined;
        entry.isRead = true;
        snapshot.close();
        return true;
      }
      if (session.credit <= minCredit) return false;
      if (message.length > session.peerMaxMessage) snapshot.miss(message);
      else this.sendRetained(message, entry);
      snapshot.advance(message.length);
      bytes += message.length;
      this.untilClock--;
    }
    return true;
  }

  private sendRetained(message: Uint8Array, { snapshot, member }: SnapshotEntry): void {
    const gap = snapshot.takeGap();
    if (gap !== undefined) this.session.sendEncoded(gap);
    if (member.takesDeltas) {
      const copy = message.slice();
      snapshot.address(copy, 0);
      member.sendDeltas!(this.session, copy, 0, copy.length);
      return;
    }
    const at = this.session.reserveData(message.length);
    const { target } = this.session;
    target.set(message, at);
    snapshot.address(target, at);
  }
}
