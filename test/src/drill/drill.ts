import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { buildRelease } from '../released/versions.js';
import { allowanceFor } from './allowances.js';
import { AREAS, type Area } from './app/settings.js';
import { watchCosts } from './costs.js';
import { eventsOf, type Stage, UPGRADE } from './events.js';
import { watchProblems } from './problem-lists.js';
import { CALM_MS, lingering, lost, oversubscribed, review, unserved, type Violation } from './promises.js';
import type { System } from './system.js';

/** `session.patience` and the longest backoff. */
const RECOVERY_MS = 90_000;
/** Longer than a caller's attempts take, so that a lull between them does not count as a recovery. */
const STABLE_MS = 15_000;
const OLD_RELEASE = '1.5.0';

/** One run of the events against one deployment. */
export class Drill implements Stage {
  private readonly violations: Violation[] = [];
  /** The workloads that did not recover last time, and for which the run no longer waits. */
  private broken = new Set<string>();
  private draws = 0;

  constructor(
    readonly system: System,
    private readonly name: string,
    private readonly seed: number,
  ) {}

  private random(): number {
    return createHash('sha256')
      .update(`${this.seed} ${this.draws++}`)
      .digest()
      .readUInt32BE();
  }

  readonly pick = <Item>(items: readonly Item[]): Item => items[this.random() % items.length]!;

  readonly hold = async (ms: number, stopped: readonly Area[]): Promise<void> => {
    await sleep(ms);
    const hasPath = ({ workload }: Violation) => !stopped.some((area) => workload.startsWith(area));
    if (stopped !== AREAS) await this.recover(() => [...unserved(this.system.ledger)].filter(hasPath));
  };

  readonly stabilize = async (ms: number): Promise<number | undefined> => {
    const { ledger } = this.system;
    const since = Date.now();
    let servedAt: number | undefined;
    while (servedAt === undefined || ledger.elapsed(servedAt, Date.now()) < STABLE_MS) {
      await sleep(1000);
      const found = [...unserved(ledger)];
      servedAt = found.length === 0 ? (servedAt ?? Date.now()) : undefined;
      if (servedAt !== undefined || ledger.elapsed(since, Date.now() + 1000) <= ms) continue;
      this.violations.push(...found);
      return undefined;
    }
    return servedAt - since;
  };

  private isAllowed(violation: Violation): boolean {
    return allowanceFor(violation, this.system.ledger, this.name) !== undefined;
  }

  /** Waits until a check finds only what may remain, and keeps the violations that do. */
  private async recover(
    check: () => Violation[],
    mayRemain = (each: Violation) => this.isAllowed(each),
  ): Promise<void> {
    const since = Date.now();
    const isAwaited = (violation: Violation) => !this.broken.has(violation.workload) && !mayRemain(violation);
    let found = check();
    while (found.some(isAwaited) && this.system.ledger.elapsed(since, Date.now()) < RECOVERY_MS) {
      await sleep(1000);
      found = check();
    }
    this.violations.push(...found);
    const remaining = found.filter((violation) => !this.isAllowed(violation));
    this.broken = new Set(remaining.map(({ workload }) => workload));
    for (const { workload, detail } of remaining.slice(0, 5)) console.log(`  not recovered: ${workload} ${detail}`);
  }

  private begin(id: string, isGraceful: boolean): void {
    console.log(`${new Date().toISOString().slice(11, 19)} ${this.name}: ${id}`);
    this.system.record({ type: 'event', workload: 'drill', id, isGraceful });
  }

  private async settle(): Promise<void> {
    const { ledger } = this.system;
    // Visitors arrive in the first half, and must have been served by the end of the second.
    await sleep(2 * CALM_MS);
    await this.system.healthy();
    await this.recover(() => [...unserved(ledger), ...oversubscribed(ledger), ...lingering(ledger)]);
  }

  /** Runs the named events in the order of the seed, and returns all violations. */
  async run(names: readonly string[]): Promise<Violation[]> {
    const { system } = this;
    const { ledger } = system;
    const events = eventsOf(this)
      .map((event) => ({ ...event, rank: event.name === UPGRADE ? -1 : this.random() }))
      .filter(({ name }) => names.includes(name))
      .sort((a, b) => a.rank - b.rank);
    const release = names.includes(UPGRADE) ? (await buildRelease(OLD_RELEASE)).root : undefined;
    using _costs = watchCosts(system);
    using _problems = watchProblems(system);
    this.begin('start', false);
    await system.startAll(release);
    system.record({ type: 'finished', workload: 'drill', id: 'start' });
    await this.settle();
    for (const { name, isGraceful, run } of events) {
      this.begin(name, isGraceful);
      await run();
      system.record({ type: 'finished', workload: 'drill', id: name });
      await this.settle();
    }
    // Without clients, the queues must drain and every upstream subscription must end.
    this.begin('end', false);
    await system.stop('clients');
    this.broken.clear();
    await this.recover(
      () => [...lost(ledger), ...oversubscribed(ledger, 0)],
      () => false,
    );
    return [...this.violations.filter(({ kind }) => kind !== 'lost'), ...review(ledger)];
  }
}
