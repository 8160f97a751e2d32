// The scheduled messages of an ordered queue that have yet to join their keys, for one group.
//
// 1. A message that the group has read is SCHEDULED, and neither its key nor the limits of `KeyOrder` know it.
//    Its due time here includes its wait for earlier messages of its key (`JoinTimes`), which is stored.
// 2. It joins its key ahead of the first message that was stored at or after its due time. That message is its *place*.
//    Messages with the same place join by due time, and then by sequence number.
// 3. The place is stored before the message runs. The times alone would not do, because the queue's clock can continue
//    slightly earlier after a restart or takeover.
// 4. After a restart, the message joins at its stored place.

import { Fifo } from '@trunkline/proto/internal';
import { DueIndex } from './due-index.js';
import type { Group } from './group.js';
import { JoinTimes } from './join-times.js';
import { State } from './message-page.js';

/** Interval at which a group tries again to let a due message join, in ms. */
const JOIN_RECHECK = 1000;

export interface PlacedMessage {
  readonly sequence: number;
  readonly key: string;
  readonly due: number;
}

const NONE: readonly PlacedMessage[] = [];

export class KeySchedule {
  private readonly dues = new DueIndex((sequence) => this.isScheduled(sequence));
  /** Due messages that have been taken from `dues`, in the order in which they join. */
  private readonly joining = new Fifo<number>();
  /** The time of the latest call of `dueNow`. */
  private checkedAt = 0;
  /** The messages whose stored place the listing has yet to reach, by place. */
  private readonly placed = new Map<number, PlacedMessage[]>();
  private readonly places = new DueIndex(() => true);
  private joinTimes: JoinTimes | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** Returns the time at which a message joins its key. Calls must be in sequence order. */
  plan({ sequence, key, due }: PlacedMessage, stored: number): number {
    const { states } = this.group;
    this.joinTimes ??= new JoinTimes();
    // After a restart, the messages for which it has waited may be gone.
    const isDecided = states.placeOf(sequence) > 0 || states.waitOf(sequence) > 0;
    if (!isDecided) states.setWait(sequence, this.joinTimes.waitOf(key, due));
    const time = due + states.waitOf(sequence);
    this.joinTimes.add(key, time, stored);
    return time;
  }

  /** Frees the memory of `plan`. Called when no message has yet to join. */
  forgetTimes(): void {
    this.joinTimes = undefined;
  }

  add(sequence: number, due: number, fresh?: boolean): void {
    const { states } = this.group;
    states.schedule(sequence, due, fresh);
    this.dues.add(sequence, due, states.scheduledCount);
  }

  /** Returns the next message to join among those that are due at `time`. */
  dueBy(time: number): number | undefined {
    const { dues, joining } = this;
    while (joining.size > 0 && !this.isScheduled(joining.peek()!)) joining.shift();
    const due = joining.size === 0 ? dues.earliest : undefined;
    if (due !== undefined && due <= time) {
      const batch: number[] = [];
      while (dues.earliest === due) batch.push(dues.take(due)!);
      for (const sequence of batch.sort((one, other) => one - other)) joining.push(sequence);
    }
    return joining.peek();
  }

  /** Returns the next due message, unless the group must first list messages that may have been stored before its time. */
  dueNow(): number | undefined {
    const { queue, next, keyOrder } = this.group;
    this.checkedAt = queue.time();
    return next > queue.assigned && keyOrder?.isRelisting === false ? this.dueBy(this.checkedAt) : undefined;
  }

  /** Whether a message that was found due has not joined yet. */
  get isBehind(): boolean {
    return this.joining.size > 0 && this.group.states.scheduledCount > 0;
  }

  /** The time at which the group must look for due messages again, on the queue's clock. */
  get nextCheck(): number {
    if (this.group.states.scheduledCount === 0) return Number.POSITIVE_INFINITY;
    const due = this.joining.size > 0 ? 0 : this.dues.earliest!;
    return due > this.checkedAt ? due : this.checkedAt + JOIN_RECHECK;
  }

  /** Returns up to `max` messages that are due at `time`, in about the order in which they join. */
  upcoming(time: number, max: number): number[] {
    const { joining } = this;
    const taken = Array.from({ length: Math.min(max, joining.size) }, (_, index) => joining.at(index)!);
    return [...taken, ...this.dues.peek(time, max - taken.length)];
  }

  /** Keeps a message that had joined before a restart, until `takePlaced` reaches its place. */
  addPlaced(place: number, message: PlacedMessage): void {
    const others = this.placed.get(place);
    if (others !== undefined) others.push(message);
    else {
      this.placed.set(place, [message]);
      this.places.add(place, place, Number.POSITIVE_INFINITY);
    }
  }

  /** Removes and returns the messages of the first place up to `sequence`, in the order in which they had joined. */
  takePlaced(sequence: number): readonly PlacedMessage[] {
    const place = this.places.take(sequence);
    if (place === undefined) return NONE;
    const messages = this.placed.get(place)!;
    this.placed.delete(place);
    return messages.sort((one, other) => one.due - other.due || one.sequence - other.sequence);
  }

  /** Turns all scheduled messages into delayed ones, because the queue is no longer ordered. */
  releaseAll(): void {
    const { states } = this.group;
    for (let sequence = this.dueBy(Infinity); sequence !== undefined; sequence = this.dueBy(Infinity))
      states.unschedule(sequence);
  }

  private isScheduled(sequence: number): boolean {
    return this.group.states.stateOf(sequence) === State.SCHEDULED;
  }
}
