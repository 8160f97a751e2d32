import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { encodeGroup } from './group-record.js';
import type { PageRecords } from './message-states.js';

/**
 * A consumer group marks upcoming messages as possibly delivered in the store, so that deliveries need not wait for a
 * disk write. It marks this many messages, plus twice its consumers' prefetch limits.
 */
const RESERVE_AHEAD = 1024;
/**
 * A consumer group saves in advance which messages it may deliver, based on its consumers' prefetch limits. This value
 * caps the prefetch limit used in that calculation. A consumer with a larger limit waits for later commits.
 */
const MAX_RESERVED_WINDOW = 8192;
/**
 * A consumer group stores which messages its handlers are processing, as at most this many ranges of sequence numbers.
 */
const MAX_BEGUN = 1024;

/** A group's records for one commit, with callbacks for the commit's success or failure. */
export interface GroupCommit {
  readonly head: Uint8Array;
  readonly pages: PageRecords;
  flushed(): void;
  failed(): void;
}

/**
 * Persists a consumer group's state. A message may be delivered only after the stored state marks it as possibly
 * delivered.
 */
export class GroupStorage {
  /**
   * Whether the group exists in the store. Consumers are not accepted before that, because a crash would lose the
   * group.
   */
  hasGroup: boolean;
  /**
   * Highest sequence number that the stored state marks as possibly delivered. `reservations` holds the same value for
   * each unfinished commit.
   */
  private storedReservation: number;
  private readonly reservations: number[] = [];
  /**
   * Whether the stored state says that the group has consumers. `activities` holds the same flag for each unfinished
   * commit.
   */
  private storedActive = false;
  private readonly activities: boolean[] = [];
  /** Callbacks to run once the group's current state has been stored. */
  private listeners: (() => void)[] = [];

  constructor(
    private readonly group: Group,
    /** Messages up to this sequence number may have been delivered before a crash. */
    readonly maybeDelivered: number,
  ) {
    this.storedReservation = maybeDelivered;
    this.hasGroup = !group.durable;
  }

  /**
   * The highest sequence number that may be delivered now. The stored state must first mark a message as possibly
   * delivered, so that the message is flagged as redelivered after a crash.
   */
  get reserved(): number {
    if (!this.group.durable) return Number.POSITIVE_INFINITY;
    let reserved = this.storedReservation;
    for (const other of this.reservations) reserved = Math.min(reserved, other);
    return reserved;
  }

  /** Whether the group's consumers could not receive the queue's newest messages without a further commit. */
  get lacksReservation(): boolean {
    const { members, queue } = this.group;
    return members.length > 0 && this.reserved < queue.assigned;
  }

  /**
   * Whether a delayed message may be delivered for the first time now. The store must first record that the group has
   * consumers, because only then is such a message flagged as redelivered after a crash.
   */
  get mayDeliverFresh(): boolean {
    return !this.group.durable || (this.storedActive && !this.activities.includes(false));
  }

  /** Marks the group as loaded from the store. */
  restored(): void {
    this.hasGroup = true;
  }

  /** Calls `done` once the group's current state has been stored. See `Group.changed` for `urgent`. */
  whenStored(done: () => void, urgent = true): void {
    if (!this.group.durable || this.group.closed) {
      done();
      return;
    }
    this.listeners.push(done);
    this.group.changed(urgent);
  }

  /** Encodes the group's changes for the next commit. */
  prepareCommit(): GroupCommit {
    const { listeners, group } = this;
    const { states, next, lost, paused, hadConsumer } = group;
    this.listeners = [];
    const reserved = this.reservation();
    this.reservations.push(reserved);
    const active = group.members.length > 0;
    this.activities.push(active);
    const { position } = states;
    const filter = group.filter?.text ?? '';
    const pages = states.takeChanges(active && group.keyOrder !== undefined);
    const interrupted = group.interruptions?.unfinished();
    const begun = this.begun();
    return {
      head: encodeGroup({ filter, position, next, reserved, begun, lost, active, paused, interrupted, hadConsumer }),
      pages,
      flushed: () => {
        this.hasGroup = true;
        this.storedReservation = reserved;
        this.storedActive = active;
        this.reservations.shift();
        this.activities.shift();
        for (const done of listeners) done();
        group.pump();
      },
      failed: () => {
        this.reservations.shift();
        this.activities.shift();
        states.notStored(pages);
        this.listeners = [...listeners, ...this.listeners];
        if (group.closed) this.close();
      },
    };
  }

  /** Returns the in-flight messages that handlers have started, in sequence order. */
  private begun(): Range[] {
    const { members, position } = this.group;
    const begun: Range[] = [];
    for (const { inFlight } of members) {
      for (const { first, last } of inFlight.begunRanges()) {
        if (begun.length === MAX_BEGUN) break;
        // The position can pass a deleted message that still runs, and the record has only distances from it.
        if (last > position) begun.push({ first: Math.max(first, position + 1), last });
      }
    }
    return members.length < 2 ? begun : begun.sort((one, other) => one.first - other.first);
  }

  /**
   * Computes the sequence number up to which the next commit marks messages as possibly delivered. Without consumers,
   * no undelivered messages are marked, so that none is wrongly flagged as redelivered after a graceful shutdown.
   */
  private reservation(): number {
    const { members, next, queue, filter } = this.group;
    if (members.length === 0) return Math.max(next - 1, Math.min(this.maybeDelivered, queue.last));
    let windows = 0;
    for (const { window } of members) windows += Math.min(window, MAX_RESERVED_WINDOW);
    const ahead = next - 1 + 2 * windows + RESERVE_AHEAD;
    // A filtered group also marks future messages, so that it needs no write for those that it skips.
    return Math.max(this.reserved, filter === undefined ? Math.min(queue.assigned, ahead) : ahead);
  }

  close(): void {
    for (const done of this.listeners.splice(0)) done();
  }
}
