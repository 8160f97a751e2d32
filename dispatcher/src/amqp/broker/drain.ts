// Draining connections get no messages that can wait for their return. A queue that ends with them delivers once it has
// accepted a message during the drain, and two phases let the drain end although its publishers continue:
//
// - `jobs`: other work is still running, and such a queue works as usual.
// - `backlog`: it delivers only what it already holds. Publishes that reach no surviving queue are no longer confirmed,
//   so their senders repeat them after the reconnect.
import { Timer } from '@trunkline/proto/internal';
import { AMQP_GROUP, type Member, type Queue, type Queues } from '../../queues/index.js';
import type { AmqpQueue } from './queues/amqp-queue.js';

/** Interval for checking whether the jobs have finished, in ms. */
const POLL_MS = 10;
/** Must exceed the interval at which the shutdown checks its other work, in ms. */
const POSTPONE_MS = 100;
/** In this last fraction of the timeout, confirms stop even while jobs run, so that consumers can still catch up. */
const LAST_PART = 0.1;

/** The drain of all connections of a stopping broker, or of those that one stopping node forwards. */
export class AmqpDrain {
  private phase: 'jobs' | 'backlog' = 'jobs';
  /** The consumers that were busy when the drain began, each with the highest sequence number that it held. */
  private readonly jobs = new Map<Member, number>();
  /** The last sequence number of each queue when the drain began, until the drain promises a delivery from it. */
  private readonly initialEnds = new WeakMap<Queue, number>();
  /** Number of messages that each queue still delivers in the phase `backlog`. */
  private readonly backlogs = new Map<AmqpQueue, number>();
  private readonly timer = new Timer({ onTimer: () => this.windDown() });
  private readonly confirmsUntil: number;

  constructor(
    private readonly engine: Queues,
    readonly scope: 'broker' | 'node',
    timeout = Number.POSITIVE_INFINITY,
  ) {
    this.confirmsUntil = engine.clock.now() + timeout * (1 - LAST_PART);
    for (const { queue } of engine.all()) {
      this.initialEnds.set(queue, queue.last);
      if (scope === 'broker') for (const { members } of queue.allGroups()) this.awaitJobs(members);
    }
  }

  awaitJobs(members: readonly Member[]): void {
    for (const member of members) {
      for (const { last } of member.inFlight.all()) this.jobs.set(member, Math.max(last, this.jobs.get(member) ?? 0));
    }
  }

  /** Begins the phase `backlog` as soon as the jobs have finished. */
  windDown(): void {
    if (this.timer.active) return;
    for (const [member, last] of this.jobs) {
      if (!member.group.closed && [...member.inFlight.all()].some(({ first }) => first <= last)) {
        this.engine.timers.start(this.timer, POLL_MS);
        return;
      }
      this.jobs.delete(member);
    }
    this.phase = 'backlog';
  }

  /** Returns to the phase `jobs` for a moment, because the stop waits for other work anyway. */
  postpone(): void {
    const limited = [...this.backlogs.keys()];
    this.phase = 'jobs';
    this.backlogs.clear();
    this.engine.timers.start(this.timer, POSTPONE_MS);
    for (const { levels } of limited) for (const level of levels) level.wake();
  }

  /** Whether the queue's messages are lost when the drain ends. */
  ends(queue: AmqpQueue): boolean {
    const { owner, autoDelete, consumers } = queue;
    const endsWithConsumers = autoDelete && consumers.size > 0;
    if (this.scope === 'broker') return queue.isInMemory || owner !== undefined || endsWithConsumers;
    if (owner !== undefined) return owner.currentDrain === this;
    return endsWithConsumers && [...consumers].every(({ channel }) => channel.drain !== undefined);
  }

  /** Returns how many messages a consumer may receive from a queue. One without acknowledgements delays no stop. */
  allowance(queue: AmqpQueue, noAck: boolean): number {
    if (!this.ends(queue) || (!noAck && this.hasOnlyOldMessages(queue))) return 0;
    if (noAck || this.phase === 'jobs') return Number.POSITIVE_INFINITY;
    if (!this.backlogs.has(queue)) this.measureBacklog(queue, 0);
    return this.backlogs.get(queue)!;
  }

  /** The timeout could interrupt a new job, so none starts merely to empty a queue. */
  private hasOnlyOldMessages({ levels, messageCount }: AmqpQueue): boolean {
    return messageCount > 0 && levels.every(({ queue }) => queue.last === this.initialEnds.get(queue));
  }

  private measureBacklog(queue: AmqpQueue, arriving: number): void {
    this.backlogs.set(queue, queue.messageCount + queue.bufferedCount + arriving);
  }

  delivered(queue: AmqpQueue, count: number): void {
    const backlog = this.backlogs.get(queue);
    if (backlog !== undefined) this.backlogs.set(queue, Math.max(0, backlog - count));
  }

  /**
   * Returns whether published messages can be confirmed: they are still delivered, or one of their queues survives.
   * @param held Returns the queues from which the publisher's connection has unacknowledged messages.
   */
  admit(queues: readonly AmqpQueue[], count: number, held: () => readonly AmqpQueue[]): boolean {
    const ending = queues.filter((queue) => this.ends(queue));
    if (!this.promiseDelivery(ending, count, held)) return ending.length < queues.length;
    // The new messages wait for the old ones of higher priorities, which nothing else would wake.
    for (const { levels } of ending) for (const level of levels) if (this.initialEnds.delete(level.queue)) level.wake();
    return true;
  }

  /** Returns whether queues that end with the drain can still deliver new messages, and if so, lets them. */
  private promiseDelivery(ending: readonly AmqpQueue[], count: number, held: () => readonly AmqpQueue[]): boolean {
    if (ending.length === 0) return true;
    // SDK consumers receive nothing from a stopping dispatcher.
    const isForSdk = this.scope === 'broker' && ending.some((queue) => queue.isInMemory && hasSdkConsumers(queue));
    if (isForSdk && held().length === 0) return false;
    if (this.phase === 'jobs' && this.engine.clock.now() < this.confirmsUntil) return true;
    const awaited = ending.filter(({ consumers }) => [...consumers].some(({ terms }) => !terms.noAck));
    if (awaited.length === 0 && ending.some(({ consumers }) => consumers.size > 0)) return true;
    // A job may wait for the confirm of its result. Only a queue that feeds itself would never run empty.
    const sources = held();
    if (sources.length === 0 || sources.some((queue) => awaited.includes(queue))) return false;
    if (this.phase === 'backlog') for (const queue of awaited) this.measureBacklog(queue, count);
    return true;
  }

  close(): void {
    this.engine.timers.stop(this.timer);
    this.jobs.clear();
  }
}

/** Whether some of a queue's messages are meant for SDK consumers alone. */
function hasSdkConsumers({ levels, consumers, consumerCount }: AmqpQueue): boolean {
  if (consumers.size === 0 && consumerCount > 0) return true;
  return levels.some(({ queue }) => [...queue.allGroups()].some(({ name }) => name !== AMQP_GROUP));
}
