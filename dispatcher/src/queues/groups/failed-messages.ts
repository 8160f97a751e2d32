import type { Range } from '../ranges.js';
import { backoffDelay } from './backoff.js';
import type { Group } from './group.js';
import type { Reclaimed } from './in-flight.js';
import { Interruptions } from './interruptions.js';
import type { RetryDelay } from './member.js';
import { State } from './message-page.js';

const DELETION_CAUSES = new Map([
  ['expired', 'their TTL expired'],
  ['maxlen', 'the queue exceeded x-max-length or x-max-length-bytes'],
  ['rejected', 'a consumer rejected them'],
  ['delivered too often', 'they reached maxDeliveries or x-delivery-limit'],
]);

/** Decides whether a group's failed, interrupted and expired messages are retried, dead-lettered or dropped. */
export class FailedMessages {
  readonly interruptions: Interruptions;
  deadLettered = 0;
  expired = 0;

  constructor(private readonly group: Group) {
    this.interruptions = new Interruptions(group);
  }

  /** See `Group.requeue`. */
  requeue(parts: readonly Range[], delay: RetryDelay, reason: string, counted: boolean): number {
    const { group } = this;
    const { states } = group;
    let failedAgain = 0;
    const { maxDeliveries, retry } = group.queue.options;
    for (const { first, last } of parts) {
      if (delay === 0 && (maxDeliveries === 0 || !counted)) {
        states.requeue(first, last, counted);
        continue;
      }
      for (let sequence = first; sequence <= last; sequence++) {
        if (states.isSettled(sequence)) continue;
        const count = states.countOf(sequence) + (counted ? 1 : 0);
        states.setCount(sequence, count);
        const wait = delay === 'backoff' ? backoffDelay(retry, count, sequence) : delay;
        if (maxDeliveries > 0 && count >= maxDeliveries) group.deadLetterer.add(sequence, count, reason);
        else if (wait > 0) {
          if (counted && count > 1) failedAgain++;
          group.delay(sequence, group.queue.time() + wait, false);
        } else states.requeue(sequence, sequence, false);
      }
    }
    group.changed(false);
    return failedAgain;
  }

  requeueReclaimed({ begun, buffered }: Reclaimed, delay: RetryDelay, reason: string): number {
    const failedAgain = this.group.requeue(begun, delay, reason);
    this.group.requeue(buffered, 0, reason, false);
    return failedAgain;
  }

  /** Requeues the messages of a consumer that has left. If its session was `lost`, one of them may be the cause. */
  requeueAbandoned(taken: Reclaimed, delay: RetryDelay, lost: boolean): void {
    const { group } = this;
    const suspects = lost && group.queue.options.maxDeliveries > 0 ? group.crashSuspects : undefined;
    const begun = suspects?.requeueExcused(taken.begun) ?? taken.begun;
    this.requeueReclaimed({ ...taken, begun }, delay, 'the consumer left');
    suspects?.crashed(taken.begun);
  }

  /** Requeues messages without counting a failed attempt. */
  requeueInterrupted({ begun, buffered }: Reclaimed, delay = 0): void {
    this.interruptions.unfinished();
    this.interruptions.addAll(begun);
    this.group.requeue([...begun, ...buffered], delay, '', false);
  }

  /** See `Group.redeliver`. */
  redeliverAll(): number {
    const { group } = this;
    let count = group.states.endRetryDelays();
    for (const member of group.members) {
      for (const { first, last } of member.held()) count += group.states.countOpen(first, last);
      member.abandonOverrunning(0);
      const taken = member.inFlight.takeAll(false);
      this.requeueInterrupted(taken);
      member.recall(taken);
    }
    group.changed(false);
    return count;
  }

  /** See `Group.reject`. */
  reject(parts: readonly Range[], reason: string, deliveries: number): void {
    const { group } = this;
    const hasFailed = reason === 'rejected';
    for (const { first, last } of parts) {
      if (hasFailed ? group.queue.keepsFailed : group.queue.hasDeadLetters) {
        for (let sequence = first; sequence <= last; sequence++) {
          group.deadLetterer.add(sequence, group.states.countOf(sequence) + deliveries, reason, hasFailed);
        }
        continue;
      }
      this.countDeadLetters(last - first + 1);
      this.noteDiscarded(last - first + 1, reason);
      group.settle(first, last);
    }
  }

  /** Dead-letters messages after their current attempt, or drops them if the queue has no dead letter destination. */
  failPermanently(parts: readonly Range[], reason: string): void {
    const { group } = this;
    const { states, queue } = group;
    // A dead letter exchange knows only RabbitMQ's reasons, and drops a message with any other one if it returns.
    const cause = queue.followsRabbitMq ? 'rejected' : reason;
    for (const { first, last } of parts) {
      for (let sequence = first; sequence <= last; sequence++) {
        if (states.isSettled(sequence)) continue;
        states.setCount(sequence, states.countOf(sequence) + 1);
        if (queue.keepsFailed) group.deadLetterer.add(sequence, states.countOf(sequence), cause);
        else {
          queue.host.noteFailure('queue_discarded', queue, 1);
          queue.host.noteDeleted(queue, 1, 'a handler failed them permanently', group.name, reason);
          this.finish(sequence);
        }
      }
    }
  }

  /** See `Group.expire`. */
  expire(sequence: number): void {
    const { group } = this;
    const { states, positionReports } = group;
    this.expired++;
    if (group.queue.hasDeadLetters) {
      // Until the dead letter is stored, a crash must not let the consumer resume after the message.
      positionReports?.pending(sequence);
      group.deadLetterer.add(sequence, states.countOf(sequence), 'expired', false);
      return;
    }
    this.noteDiscarded(1, 'expired');
    if (states.stateOf(sequence) === State.READY) positionReports?.finished(sequence, 'dead letter');
    group.settle(sequence, sequence);
  }

  /** Settles a message that has been dead-lettered, or dropped instead. */
  finish(sequence: number): void {
    this.countDeadLetters(1);
    this.group.positionReports?.finished(sequence, 'dead letter');
    this.group.settle(sequence, sequence);
  }

  /** Notes messages that are lost because the queue has no dead letter destination. */
  noteDiscarded(count: number, reason: string): void {
    const { queue, name } = this.group;
    const cause = reason === 'maxlen' ? 'queue_overflow' : reason === 'expired' ? 'queue_expired' : 'queue_discarded';
    queue.host.noteFailure(cause, queue, count);
    queue.host.noteDeleted(queue, count, DELETION_CAUSES.get(reason) ?? reason, name);
  }

  private countDeadLetters(count: number): void {
    this.deadLettered += count;
    this.group.queue.counters.deadLettered += count;
  }
}
