import { Timer } from '@trunkline/proto/internal';
import type { Queue, QueueEntry } from '../../queues/index.js';
import { errorPercentOf, latencyOf } from '../../streams/outcomes/last-minute.js';
import type { Service } from '../../streams/services.js';
import type { AdminContext } from '../context.js';
import { watchQueues } from '../health/queue-health.js';
import { backlogOf } from '../words.js';
import { Busiest } from './busiest.js';
import { EndedProblems } from './ended-problems.js';
import { type Metric, queueMetrics, type Sample, serviceMetrics, totalMetrics } from './metrics.js';
import { FINE_STEP, Series } from './series.js';
import { StateChanges } from './state-changes.js';

/** Measures the process. */
export interface ProcessProbe {
  /** Returns the CPU time since the start of the process, in milliseconds. */
  cpuMs(): number;
  /** Returns the longest event-loop delay since the previous call, in milliseconds. */
  takeLoopDelay(): number;
  close(): void;
}

const serviceCounters: readonly Metric[] = ['messagesIn', 'messagesOut', 'lost', 'answered', 'failed', 'unanswered'];
const queueCounters = ['published', 'delivered', 'acknowledged', 'redelivered', 'deadLettered'] as const;

/** One round of samples. */
interface Round {
  readonly date: number;
  /** Time since the previous round, in seconds. */
  readonly seconds: number;
  readonly total: Record<Metric, number>;
  /** The queues that have a history, whose samples still need the age of the oldest message. */
  readonly queues: [QueueEntry, Sample][];
}

/** Samples the totals and the busiest services and queues. The cost does not depend on the number of streams. */
export class History {
  readonly total = new Series(totalMetrics);
  readonly services = new Busiest(serviceMetrics);
  readonly queues = new Busiest(queueMetrics);
  private readonly changes: StateChanges;
  readonly endedProblems: EndedProblems;
  /** The counters of each service and queue at the previous round. Objects that never had traffic have no entry. */
  private readonly previous = new WeakMap<object, readonly number[]>();
  /** The oldest message of each queue, so that an idle queue needs no read from the store. */
  private readonly oldest = new WeakMap<Queue, { readonly sequence: number; readonly storedAt: number | undefined }>();
  private readonly timer = new Timer({ onTimer: () => this.tick() });
  private sampledAt: number;
  private cpuMs: number;
  private isSampling = false;

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly probe: ProcessProbe,
  ) {
    this.changes = new StateChanges(dispatcher);
    this.endedProblems = new EndedProblems(dispatcher);
    this.sampledAt = dispatcher.core.now();
    this.cpuMs = probe.cpuMs();
    this.schedule();
  }

  /** Samples shortly after each multiple of the step, so that all nodes of a cluster have the same points. */
  private schedule(): void {
    const { core } = this.dispatcher;
    core.context.timers.start(this.timer, FINE_STEP - (this.dispatcher.date() % FINE_STEP) + 50);
  }

  private tick(): void {
    const { core } = this.dispatcher;
    if (core.stopping) return;
    this.schedule();
    core.failures.sample();
    this.endedProblems
      .check()
      .catch((error) => core.log.error({ failure: 'internal', err: error }, 'failed to record the ended problems'));
    if (this.isSampling) return;
    this.isSampling = true;
    this.sample()
      .catch((error) => core.log.error({ failure: 'internal', err: error }, 'failed to record the history'))
      .finally(() => {
        this.isSampling = false;
      });
  }

  private async sample(): Promise<void> {
    const { dispatcher, probe } = this;
    const { core, registry, queues, peers } = dispatcher;
    const [now, cpuMs] = [core.now(), probe.cpuMs()];
    const total = Object.fromEntries(this.total.names.map((name) => [name, 0])) as Round['total'];
    const round: Round = {
      date: dispatcher.date(),
      seconds: Math.max(1, now - this.sampledAt) / 1000,
      total,
      queues: [],
    };
    total.cpu = (cpuMs - this.cpuMs) / round.seconds / 10;
    total.loopDelayMs = probe.takeLoopDelay();
    total.connections = peers.size + (dispatcher.broker?.totals?.().connections ?? 0);
    this.sampledAt = now;
    this.cpuMs = cpuMs;
    this.services.begin();
    this.queues.begin();
    await core.background.each(registry.allServices()[Symbol.iterator](), (one) => void this.addService(one, round));
    await core.background.each(queues.all(), (entry) => void this.addQueue(entry, round));
    for (const [{ queue, declaration }, sample] of round.queues) {
      sample.oldestAgeMs = await this.oldestAge(queue);
      total.oldestAgeMs = Math.max(total.oldestAgeMs, sample.oldestAgeMs);
      this.queues.add(String(declaration.code), round.date, sample);
    }
    const store = core.stopping ? undefined : await queues.committer.health.status();
    const { used, limit } = core.memory.usage();
    const sizes = { memoryBytes: used, memoryLimit: limit, storeBytes: store?.bytes, diskFree: store?.free };
    const known = Object.entries({ ...total, ...sizes }).filter(([, value]) => Number.isFinite(value));
    this.total.add(round.date, Object.fromEntries(known));
    this.changes.check(store);
    await watchQueues(dispatcher);
  }

  private addService(service: Service, round: Round): void {
    const { totals, subscribers, definition } = service;
    const { answered, failed, unanswered, lastMinute } = totals.outcomes;
    const counts = [
      totals.received,
      totals.delivered,
      totals.overflowed + totals.forgotten,
      answered,
      failed,
      unanswered,
    ];
    const sample: Sample = {
      subscribers,
      upstreams: totals.upstreamCount,
      stale: totals.streams.stale - totals.staleFromNodes,
      retainedBytes: totals.retainedBytes,
    };
    const recent = lastMinute.sum(this.sampledAt);
    if (recent.requests > 0) sample.errorPercent = errorPercentOf(recent);
    if (recent.responses > 0) sample.latencyMs = latencyOf(recent);
    const activity = this.addRates(totals, serviceCounters, counts, sample, round) + subscribers;
    this.changes.sampled(service, (sample.lost ?? 0) > 0);
    const key = rangeKey(definition);
    if (this.services.admits(key, activity)) this.services.add(key, round.date, sample);
  }

  private addQueue(entry: QueueEntry, round: Round): void {
    const { queue, declaration } = entry;
    let backlog = 0;
    let consumers = 0;
    if (queue.groups.size > 0 || queue.privateGroups.size > 0) {
      for (const group of queue.allGroups()) {
        const { waitingCount: waiting, prefetchedCount: prefetched, states } = group;
        backlog = Math.max(backlog, backlogOf({ waiting, prefetched, delayed: states.delayedCount }));
        consumers += group.consumerCount;
      }
    }
    if (queue.groups.size === 0) backlog = queue.depth;
    const key = String(declaration.code);
    const weight = Math.log2(1 + queue.depth);
    // An idle queue without a history needs no sample.
    if (this.isIdle(queue) && !this.queues.admits(key, weight)) {
      round.total.backlog += backlog;
      round.total.consumers += consumers;
      return;
    }
    const sample: Sample = { backlog, consumers };
    const counts = queueCounters.map((name) => queue.counters[name]);
    const activity = this.addRates(queue, queueCounters, counts, sample, round) + weight;
    if (this.queues.admits(key, activity)) round.queues.push([entry, sample]);
  }

  /** Whether a queue's counters are the same as in the previous round. */
  private isIdle(queue: Queue): boolean {
    const { published, delivered, acknowledged, redelivered, deadLettered } = queue.counters;
    const sum = published + delivered + acknowledged + redelivered + deadLettered;
    return sum === 0 || sum === this.previous.get(queue)?.reduce((all, count) => all + count, 0);
  }

  /** Completes a sample with the rates of an object's counters, adds it to the totals, and returns the sum of the rates. */
  private addRates(owner: object, names: readonly Metric[], counts: number[], sample: Sample, round: Round): number {
    const before = this.previous.get(owner);
    let sum = 0;
    names.forEach((name, index) => {
      sample[name] = Math.max(0, counts[index]! - (before?.[index] ?? 0)) / round.seconds;
      sum += sample[name];
    });
    if (sum > 0) this.previous.set(owner, counts);
    const { total } = round;
    for (const name of Object.keys(sample) as Metric[])
      total[name] = totalMetrics[name] === 'peak' ? Math.max(total[name], sample[name]!) : total[name] + sample[name]!;
    return sum;
  }

  private async oldestAge(queue: Queue): Promise<number> {
    if (queue.depth === 0 || queue.closed || this.dispatcher.core.stopping) return 0;
    const sequence = queue.firstFrom(queue.floor + 1);
    let oldest = this.oldest.get(queue);
    if (oldest?.sequence !== sequence) {
      oldest = { sequence, storedAt: await queue.chunks.oldest().catch(() => undefined) };
      this.oldest.set(queue, oldest);
    }
    return oldest.storedAt === undefined ? 0 : Math.max(0, queue.time() - oldest.storedAt);
  }

  close(): void {
    this.dispatcher.core.context.timers.stop(this.timer);
    this.probe.close();
  }
}

/** Returns a service's code or code range as the configuration writes it. */
export function rangeKey({ from, to }: { readonly from: number; readonly to: number }): string {
  return from === to ? String(from) : `${from}-${to}`;
}
