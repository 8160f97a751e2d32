import type { Range } from '../ranges.js';
import type { Group } from './group.js';
import { encodeGroup } from './group-record.js';
import type { PageRecords } from './message-states.js';

/** A group's record reserves twice its members' windows and this many messages beyond what was delivered. */
const RESERVE_AHEAD = 1024;
/** A larger window counts as this one: its member gets the rest with the next records. */
const MAX_RESERVED_WINDOW = 8192;
/** A record names at most so many ranges of messages that a handler had begun with. */
const MAX_BEGUN = 1024;

/** The records of a group in a commit, and what the group does when the commit was stored or failed. */
export interface GroupCommit {
  readonly head: Uint8Array;
  readonly pages: PageRecords;
  flushed(): void;
  failed(): void;
}

/** What the store has of a group, and what may be delivered because it has that. */
export class GroupStorage {
  /** Whether the store has the group. Before that no consumer may be accepted, as a restart would forget the group. */
  hasGroup: boolean;
  /** The highest sequence that the newest stored record allows to be delivered, and those of records under way. */
  private storedReservation: number;
  private readonly reservations: number[] = [];
  /** Whether the newest stored record says that the group has members, and those of records under way. */
  private storedActive = false;
  private readonly activities: boolean[] = [];
  /** Called when the group's record, with everything that happened so far, is stored. */
  private listeners: (() => void)[] = [];

  constructor(
    private readonly group: Group,
    /** Messages up to here may have been delivered before the dispatcher was killed. */
    readonly maybeDelivered: number,
  ) {
    this.storedReservation = maybeDelivered;
    this.hasGroup = !group.durable;
  }

  /**
   * The highest sequence that may be delivered: whichever record a kill leaves in the store, it has to say that the
   * message may have been delivered.
   */
  get reserved(): number {
    if (!this.group.durable) return Number.POSITIVE_INFINITY;
    let reserved = this.storedReservation;
    for (const other of this.reservations) reserved = Math.min(reserved, other);
    return reserved;
  }

  /**
   * Whether a message may be delivered that was put aside before anybody got it. Whichever record a kill leaves in the
   * store, it has to say that the group had members.
   */
  get mayDeliverFresh(): boolean {
    return !this.group.durable || (this.storedActive && !this.activities.includes(false));
  }

  /** Marks the group as loaded from the store. */
  restored(): void {
    this.hasGroup = true;
  }

  /** Calls `done` once everything that happened to the group so far is stored. */
  whenStored(done: () => void): void {
    if (!this.group.durable || this.group.closed) {
      done();
      return;
    }
    this.listeners.push(done);
    this.group.changed();
  }

  /** Encodes what changed for the commit that is being put together. */
  prepareCommit(): GroupCommit {
    const { listeners, group } = this;
    const { states, next, lost, paused } = group;
    this.listeners = [];
    const reserved = this.reservation();
    this.reservations.push(reserved);
    const active = group.members.length > 0;
    this.activities.push(active);
    const { position } = states;
    const filter = group.filter?.text ?? '';
    const pages = states.takeChanges();
    return {
      head: encodeGroup({ filter, position, next, reserved, begun: this.begun(), lost, active, paused }),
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

  /** Messages in flight that a handler has begun with, in order. */
  private begun(): Range[] {
    const { members } = this.group;
    const begun: Range[] = [];
    for (const { inFlight } of members) {
      for (const { first, last } of inFlight.begunRanges()) {
        if (begun.length === MAX_BEGUN) break;
        begun.push({ first, last });
      }
    }
    return members.length < 2 ? begun : begun.sort((one, other) => one.first - other.first);
  }

  /**
   * The highest sequence that may be delivered once the record is stored. Without members it is the last that was
   * delivered, so after a stop in good order nothing is taken for delivered that was not.
   */
  private reservation(): number {
    const { members, next, queue } = this.group;
    if (members.length === 0) return Math.max(next - 1, Math.min(this.maybeDelivered, queue.last));
    let windows = 0;
    for (const { window } of members) windows += Math.min(window, MAX_RESERVED_WINDOW);
    return Math.max(this.reserved, Math.min(queue.assigned, next - 1 + 2 * windows + RESERVE_AHEAD));
  }

  close(): void {
    for (const done of this.listeners.splice(0)) done();
  }
}
