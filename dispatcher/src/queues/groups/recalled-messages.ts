import { type Range, Ranges } from '../ranges.js';
import type { Reclaimed } from './in-flight.js';
import type { Member, RetryDelay } from './member.js';
import { State } from './message-page.js';

/**
 * Maximum number of message ranges that a consumer can acknowledge late. The lowest ones are forgotten first.
 * @limit Ranges of timed-out messages that one consumer can acknowledge late | {count} | The oldest fail with
 * `NOT_HELD`, and are retried.
 */
const MAX_ACKNOWLEDGEABLE = 4096;

/** The reason of a failed attempt that has exceeded the acknowledgement timeout. */
export const TIMED_OUT = 'not acknowledged in time';

/**
 * The messages that were taken back from one consumer, whose handlers may still be running (PROTOCOL.md §50). The
 * consumer can still acknowledge them. In an ordered queue, they are not requeued until it reports that they have ended.
 */
export class RecalledMessages {
  /** The messages whose keys wait for the consumer's report. */
  readonly awaited = new Ranges();
  /** The awaited messages whose attempt has failed, so that their retry is delayed. */
  private readonly failed = new Ranges();
  private readonly acknowledgeable = new Ranges();

  constructor(private readonly member: Member) {}

  add(ranges: readonly Range[]): void {
    const { acknowledgeable } = this;
    for (const { first, last } of ranges) acknowledgeable.add(first, last);
    acknowledgeable.remove(0, this.member.group.position);
    while (acknowledgeable.length > MAX_ACKNOWLEDGEABLE) acknowledgeable.remove(0, acknowledgeable.head()!.last);
  }

  /** Withholds the timed-out messages that have a key from the group, and returns the others. */
  awaitKeyed(taken: Reclaimed): Reclaimed {
    const { group, port } = this.member;
    const { states, keyOrder } = group;
    const keyed = new Ranges();
    const split = (ranges: readonly Range[], isBegun: boolean) => {
      const others = new Ranges();
      for (const sequence of sequencesOf(ranges)) {
        // A deleted message is no longer the head of its key, but its successor still waits for the handler.
        const isKeyed = keyOrder?.isHead(sequence) || states.isSettled(sequence);
        (isKeyed ? keyed : others).add(sequence, sequence);
        if (isKeyed && isBegun && !states.isSettled(sequence)) this.countAttempt(sequence);
      }
      return [...others];
    };
    const rest = { begun: split(taken.begun, true), buffered: split(taken.buffered, false) };
    this.awaited.addAll(keyed);
    this.add([...keyed]);
    port.recall([...keyed], true);
    group.changed(false);
    return rest;
  }

  private countAttempt(sequence: number): void {
    const { group, port } = this.member;
    if (port.isShuttingDown) group.failures.interruptions.add(sequence, 1);
    else {
      group.states.setCount(sequence, group.states.countOf(sequence) + 1);
      this.failed.add(sequence, sequence);
    }
  }

  /** Requeues the awaited messages among these. Their attempts have been counted at the timeout. */
  release(ranges: Iterable<Range>, delay: RetryDelay): void {
    const { group } = this.member;
    let failedAgain = 0;
    for (const sequence of take(this.awaited, ranges)) {
      const message = [{ first: sequence, last: sequence }];
      const hasFailed = take(this.failed, message).length > 0;
      group.requeue(message, hasFailed ? delay : 0, TIMED_OUT, false);
      if (group.states.stateOf(sequence) === State.DELAYED && group.states.countOf(sequence) > 1) failedAgain++;
      group.positionReports?.recalled(message);
    }
    this.member.yieldPlaces(failedAgain);
  }

  /** Finishes the recalled messages among these, unless the group has finished them otherwise, and returns them. */
  acknowledge(ranges: readonly Range[]): Ranges {
    const { group } = this.member;
    const finished = new Ranges();
    for (const sequence of take(this.acknowledgeable, ranges)) {
      const state = group.states.stateOf(sequence);
      if (state === State.SETTLED || state === State.MOVING) continue;
      finished.add(sequence, sequence);
      this.awaited.remove(sequence, sequence);
      this.failed.remove(sequence, sequence);
      // As for a removed message, another consumer may have it by now, and its key must wait for that consumer.
      group.positionReports?.finished(sequence, 'removed');
      group.settle(sequence, sequence);
      for (const member of group.members) member.removed(sequence);
    }
    return finished;
  }
}

function* sequencesOf(ranges: readonly Range[]): Generator<number> {
  for (const { first, last } of ranges) for (let sequence = first; sequence <= last; sequence++) yield sequence;
}

/** Removes the ranges from a set, and returns the members that they covered. A client chooses the ranges. */
function take(set: Ranges, ranges: Iterable<Range>): number[] {
  const taken: number[] = [];
  for (const { first, last } of [...ranges]) {
    for (const range of set.overlapping(first, last)) {
      const end = Math.min(last, range.last);
      for (let sequence = Math.max(first, range.first); sequence <= end; sequence++) taken.push(sequence);
    }
    set.remove(first, last);
  }
  return taken;
}
