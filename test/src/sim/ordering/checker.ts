// The promises of ordered and rate-limited queues, checked against what publishers, handlers and an operator see.
import type { PeekedMessage, QueueMessage } from '@trunkline/subscriber/core';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { storedAt } from '../../../../dispatcher/dist/queues/storage/stored-message.js';
import { type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { DATE } from '../access.js';
import { patch } from '../patch.js';
import { findDisorder, type QueuedMessage } from './key-model.js';
import type { GroupPlan, Scenario } from './scenario.js';

const RULES = {
  predecessors: '1',
  order: '1',
  overlap: '5',
  schedule: '3',
  rate: '9',
  filters: 'groups',
  gaps: 'groups',
  lost: 'at least once',
  progress: 'isolation of keys',
  leaks: 'memory',
};
export type Check = keyof typeof RULES;

export interface Job {
  readonly id: number;
  readonly key: string;
  readonly tag: string;
  readonly region: string;
  readonly delayMs: number;
  /** 0 if the job has no TTL of its own. */
  readonly ttlMs: number;
  readonly sentAt: number;
  sequence?: number;
  removedAt?: number;
}

export interface Attempt {
  readonly job: Job;
  readonly startedAt: number;
  endedAt?: number;
  hasSucceeded: boolean;
  isAccepted: boolean;
}

/** A job under one sequence number in one group. A redrive makes another copy. */
interface Copy {
  readonly job: Job;
  readonly attempts: Attempt[];
  deadLetteredAt?: number;
}

interface Period {
  readonly from: number;
  to: number;
}

const matches = ({ tag }: GroupPlan, job: Job) => tag === undefined || tag === job.tag;

export class Checker {
  readonly coverage = new Map<string, number>();
  readonly jobs: Job[] = [];
  private readonly copies: ReadonlyMap<GroupPlan, Map<number, Copy>>;
  /** The periods in which sessions may end, and deliveries may arrive late. */
  private readonly disturbances: Period[] = [];
  private readonly unordered: Period[] = [];
  /** The group and job of each message that the dead letter queue had when it was last read. */
  private deadLetters = new Set<string>();
  /** The time of storage of each message that a group has read, on the queue's clock. */
  private readonly storedAt = new Map<number, number>();

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly scenario: Scenario,
  ) {
    this.copies = new Map(scenario.groups.map((group) => [group, new Map()]));
  }

  count(what: string): void {
    this.coverage.set(what, (this.coverage.get(what) ?? 0) + 1);
  }

  fail(check: Check, what: string): void {
    this.world.fail(new Violation(check, RULES[check], what));
  }

  // ---- Observations ----

  /** Notes the exact times of storage, which clients cannot see. Returns a function that ends this. */
  watch(): () => void {
    return patch(Group, 'wants', (_self, original, args) => {
      const [bytes, at, sequence] = args as [Uint8Array, number, number];
      this.storedAt.set(sequence, storedAt(bytes, at));
      return original(...args);
    });
  }

  disturb(ms: number): void {
    this.disturbances.push({ from: this.world.now, to: this.world.now + ms });
  }

  /** Notes whether every dispatcher has the option `order` from now on. */
  setOrdered(isOrdered: boolean): void {
    const last = this.unordered.at(-1);
    if (last?.to === Infinity) last.to = isOrdered ? this.world.now : Infinity;
    else if (!isOrdered) this.unordered.push({ from: this.world.now, to: Infinity });
  }

  newJob(fields: Omit<Job, 'id' | 'sentAt'>): Job {
    const job = { ...fields, id: this.jobs.length, sentAt: this.world.now };
    this.jobs.push(job);
    return job;
  }

  confirmed(job: Job, sequence: number): void {
    job.sequence = sequence;
    for (const group of this.scenario.groups) if (matches(group, job)) this.copyOf(group, sequence, job);
  }

  private copyOf(group: GroupPlan, sequence: number, job: Job): Copy {
    const copies = this.copies.get(group)!;
    const copy = copies.get(sequence) ?? { job, attempts: [] };
    if (copy.job !== job) this.fail('lost', `jobs ${copy.job.id} and ${job.id} have the sequence number ${sequence}`);
    if (!matches(group, job)) this.fail('filters', `group "${group.name}" has not skipped message ${sequence}`);
    copies.set(sequence, copy);
    return copy;
  }

  /** @param region The only region that the worker's role may see. */
  started(group: GroupPlan, message: QueueMessage, region: string | undefined): Attempt {
    const { now } = this.world;
    const { sequence, attrs } = message;
    const job = this.jobs[message.json() as number]!;
    const attempt = { job, startedAt: now, hasSucceeded: false, isAccepted: false };
    this.copyOf(group, sequence, job).attempts.push(attempt);
    if (region !== undefined && region !== job.region) this.fail('filters', `role ${region} got message ${sequence}`);
    const isRedriven = attrs.redriveGroup !== undefined;
    if (now < job.sentAt + job.delayMs && !isRedriven)
      this.fail('schedule', `message ${sequence} has started before it was due`);
    this.count('runs');
    if (isRedriven) this.count('runs of redriven jobs');
    if (job.delayMs > 0) this.count('runs of scheduled jobs');
    if (job.key === '') this.count('runs without a key');
    return attempt;
  }

  /** The jobs whose latest handler has not returned. */
  get running(): Job[] {
    const copies = [...this.copies.values()].flatMap((each) => [...each.values()]);
    return copies.filter(({ attempts }) => attempts.length > 0 && !attempts.at(-1)!.endedAt).map(({ job }) => job);
  }

  /** Takes the whole contents of the dead letter queue. */
  readDeadLetters(letters: readonly PeekedMessage[]): void {
    this.deadLetters = new Set();
    for (const { attrs, body, publishedAt } of letters) {
      const group = this.scenario.groups.find(({ name }) => name === attrs!.deadGroup)!;
      const copy = this.copyOf(group, attrs!.deadSequence as number, this.jobs[body as number]!);
      if (copy.deadLetteredAt === undefined)
        this.count(`dead letters: ${attrs!.deadReason === 'expired' ? 'expired' : 'failed'}`);
      copy.deadLetteredAt ??= publishedAt! - DATE;
      this.deadLetters.add(`${group.name} ${copy.job.id}`);
    }
  }

  // ---- Checks ----

  /** Without a dead letter queue, nobody sees a job expire. */
  private deletedAt({ job }: Copy, sequence: number): number {
    const expiresAt = job.ttlMs > 0 && !this.scenario.hasDeadLetters ? job.sentAt + job.ttlMs : Infinity;
    return Math.min(expiresAt, sequence === job.sequence ? (job.removedAt ?? Infinity) : Infinity);
  }

  /** Describes a selected job that a group has neither completed nor dead-lettered, and that has not been deleted. */
  findUnfinished(select: (job: Job, group: GroupPlan) => boolean): string | undefined {
    for (const [group, copies] of this.copies) {
      const open = [...copies].filter(([, { job }]) => select(job, group));
      const isOver = ([sequence, copy]: [number, Copy]) =>
        copy.attempts.some(({ hasSucceeded }) => hasSucceeded) || this.deletedAt(copy, sequence) <= this.world.now;
      const over = new Set(open.filter(isOver).map(([, { job }]) => job));
      for (const [sequence, { job }] of open) {
        if (!over.has(job) && !this.deadLetters.has(`${group.name} ${job.id}`))
          return `group "${group.name}" has not finished message ${sequence} of key "${job.key}"`;
      }
    }
    return undefined;
  }

  private isDisturbed(start: number, end: number): boolean {
    return this.disturbances.some(({ from, to }) => from <= end && to >= start);
  }

  /**
   * Only a held message waits for its turn to expire. An unread one expires at once if its group has no consumer, or if
   * the queue has `messageTtl`.
   */
  private get mayExpireUnread(): boolean {
    const { hasQueueTtl, troubles } = this.scenario;
    return hasQueueTtl || this.disturbances.length > 0 || troubles.includes('worker stop');
  }

  private messageOf(sequence: number, copy: Copy): QueuedMessage {
    const { job, attempts, deadLetteredAt = Infinity } = copy;
    const runs = attempts.map((attempt) => {
      // The answer to an outcome can wait long for the disk, so any later disturbance may be why it is missing.
      // A timeout releases a running job only while the queue is unordered.
      const { startedAt, endedAt = Infinity } = attempt;
      const wasUnordered = this.unordered.some(({ from, to }) => from <= endedAt && to >= startedAt);
      const hasCause = this.isDisturbed(startedAt, Infinity) || (this.scenario.hasTimeouts && wasUnordered);
      if (!attempt.isAccepted) this.count('runs that lost their message');
      return { ...attempt, mayHaveLapsed: !attempt.isAccepted && hasCause };
    });
    const unorderedFrom = this.unordered.find(({ to }) => to >= job.sentAt)?.from;
    // A redriven copy has no delay.
    const delayMs = sequence === job.sequence ? job.delayMs : 0;
    const stored = this.storedAt.get(sequence);
    const joining = { isScheduled: delayMs > 0, joinedAt: stored === undefined ? undefined : stored + delayMs };
    const deletedAt = this.deletedAt(copy, sequence);
    const message = { sequence, key: job.key, runs, deletedAt, unorderedFrom, ...joining };
    if (!this.mayExpireUnread) return { ...message, deadLetteredAt };
    return { ...message, deletedAt: Math.min(message.deletedAt, deadLetteredAt) };
  }

  /** Checks the recorded runs. The dead letter queue must have been read since the last of them. */
  review(): void {
    for (const [group, copies] of this.copies) {
      for (const { check, what } of findDisorder([...copies].map((entry) => this.messageOf(...entry))))
        this.fail(check, `group "${group.name}": ${what}`);
      const starts = [...copies.values()].flatMap(({ attempts }) => attempts.map(({ startedAt }) => startedAt));
      this.checkRate(
        group,
        starts.sort((a, b) => a - b),
      );
    }
  }

  /** No period has more starts than the rate gives it, apart from the jitter of two links and of a timer. */
  private checkRate({ name }: GroupPlan, starts: readonly number[]): void {
    const { rate, network } = this.scenario;
    if (rate === undefined) return;
    const slack = 2 * network.jitter + network.delay + 10;
    let plannedAt = -Infinity;
    for (const at of starts) {
      if (this.isDisturbed(at, at)) continue;
      if (at <= plannedAt + slack) this.count('starts at the rate limit');
      if (at < plannedAt - slack) this.fail('rate', `group "${name}" has started a job at ${at}, not ${plannedAt}`);
      plannedAt = Math.max(plannedAt, at) + 1000 / rate;
    }
  }
}
