import { MAX_DELAY, Timer } from '@trunkline/proto/internal';
import type { Group } from './group.js';
import type { Member } from './member.js';
import { StallGrace } from './stall-grace.js';

/** Maximum number of delayed messages released per timer event, so that other work is not starved. */
const MAX_DUE_AT_ONCE = 4096;

/** Returns the due time of a group's next delayed message on the monotonic clock. */
export function nextDueOf({ states, queue, keyOrder }: Group): number {
  if (states.delayedCount === 0) return Number.POSITIVE_INFINITY;
  const due = Math.min(states.earliestDue ?? Infinity, keyOrder?.schedule.nextCheck ?? Infinity);
  return queue.clock.now() + due - queue.time();
}

/** The one timer for a group's acknowledgement timeouts and delays. */
export class GroupTimer {
  private readonly timer: Timer;
  private grace: StallGrace | undefined = undefined;

  constructor(private readonly group: Group) {
    this.timer = new Timer(group);
  }

  arm(deadline: number): void {
    const { timer } = this;
    const { clock, timers } = this.group.queue;
    const now = clock.now();
    const wait = Math.min(MAX_DELAY, Math.max(0, deadline - now));
    if (!timer.active || timer.deadline > now + wait) timers.start(timer, wait);
  }

  /** Takes back the messages that have timed out, ends the delays that are over, and waits for the next deadline. */
  fire(): void {
    const { group } = this;
    const { queue, consumerCount } = group;
    const now = queue.clock.now();
    let next = Number.POSITIVE_INFINITY;
    this.grace ??= new StallGrace();
    const cutoff = this.grace.cutoff(now, now - this.timer.deadline, queue.options.ackTimeout);
    for (const member of group.members) {
      this.timeOut(member, cutoff, member.window > 0 && consumerCount === 1);
      next = Math.min(next, Math.max(member.inFlight.earliestDeadline, this.grace.until), member.recallExpired(now));
    }
    if (group.states.endDelays(queue.time(), MAX_DUE_AT_ONCE) > 0) group.changed(false);
    group.arm(Math.min(next, nextDueOf(group)));
  }

  private timeOut(member: Member, cutoff: number, isAlone: boolean): void {
    const { group } = this;
    const taken = member.inFlight.takeDue(cutoff, isAlone ? group.queue.deadline() : undefined);
    if (taken.begun.length + taken.buffered.length > 0) member.timedOut(taken);
  }

  stop(): void {
    this.group.queue.timers.stop(this.timer);
  }
}
