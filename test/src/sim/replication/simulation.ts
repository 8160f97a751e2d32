// Three replicas on a faulty log. Any node may claim the log at any time, which is worse than what membership allows.

import assert from 'node:assert/strict';
import { silentLog, type TrunklineError } from '@trunkline/proto/internal';
import type { HomeStore } from '../../../../dispatcher/dist/cluster/queues/replica.js';
import { Kind } from '../../../../dispatcher/dist/replication/entry.js';
import { Replica } from '../../../../dispatcher/dist/replication/replica.js';
import { SeededRandom } from '../../support/memory-link.js';
import { History, type Version } from './history.js';
import { MemoryDisk } from './memory-copy.js';
import { FaultyNetwork, MemoryLog } from './memory-log.js';
import { Scheduler, SimulatedProcess } from './scheduler.js';

const FAULTS = 25;
/** Virtual time within which the system must recover after the last fault, in ms. */
const RECOVERY_MS = 120_000;

export interface Totals {
  confirmed: number;
  refused: number;
  homes: number;
  deposed: number;
  rebuilds: number;
}

interface Node {
  readonly name: string;
  disk: MemoryDisk;
  process: SimulatedProcess;
  replica: Replica;
  store: HomeStore | undefined;
}

class Simulation {
  readonly totals: Totals = { confirmed: 0, refused: 0, homes: 0, deposed: 0, rebuilds: 0 };
  private readonly random: SeededRandom;
  private readonly scheduler = new Scheduler();
  private readonly network: FaultyNetwork<SimulatedProcess>;
  private readonly history: History;
  private readonly log: MemoryLog;
  private readonly nodes: Node[];
  private readonly violations: unknown[] = [];
  private readonly deletes: number;
  private phase: 'faults' | 'draining' | 'idle' = 'faults';
  /** The last commit with messages that was confirmed after the queues were drained. */
  private final: Version | undefined = undefined;

  constructor(private readonly seed: number) {
    const random = new SeededRandom(seed);
    this.random = random;
    this.network = new FaultyNetwork(this.scheduler, random);
    this.network.rate = this.pick([0.003, 0.01, 0.03]);
    this.history = new History(random);
    // Any six consecutive seeds combine a small and a large log with every rate of deletion.
    this.log = new MemoryLog(1024, seed % 2 === 0 ? 100_000 : 10_000_000);
    this.deletes = [0.3, 0.05, 0.001][seed % 3]!;
    this.log.readsSeveral = seed % 7 > 2;
    const disks = ['a', 'b', 'c'].map((name) => ({ name, disk: new MemoryDisk() }));
    // In half of the runs, node a moves an existing store in.
    for (let version = this.history.root; random.next() < (version.id === 0 ? 0.5 : 0.95);) {
      version = this.history.next(version, 0);
      disks[0]!.disk.image.apply(version.commit);
      this.history.confirmed.add(version);
    }
    this.nodes = disks.map(({ name, disk }) => ({ name, ...this.boot(name, disk) }));
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.random.next() * choices.length)]!;
  }

  private boot(node: string, disk: MemoryDisk): Omit<Node, 'name'> {
    const { random, network } = this;
    const process = new SimulatedProcess(this.scheduler);
    const replica = new Replica({
      node,
      log: this.log.client((operation) => network.call(process, operation)),
      location: disk.location(() => process.pause(random.next() * 4)),
      pause: process.pause,
      now: () => this.scheduler.time,
      patience: 2000,
      logger: { ...silentLog, error: (fields) => this.checkFailure(fields as { error: string }) },
      newId: () => Buffer.from(random.bytes(4)).toString('hex'),
      slack: 60_000,
      confirmAfter: this.seed % 5 === 0 ? 'log' : 'copy',
    });
    replica.start();
    return { disk, process, replica, store: undefined };
  }

  /** A copy may fail only because of its disk, or because stale servers made the log look short. */
  private checkFailure({ error }: { readonly error: string }): void {
    if (/the disk fails|the log ends at/.test(error)) return;
    this.violations.push(new assert.AssertionError({ message: `a copy has failed: ${error}` }));
  }

  /** Whether the log has everything, so that no disk is the only place with confirmed data. */
  private get isLogComplete(): boolean {
    return this.history.confirmed.size === 0 || this.log.newestSeal() !== undefined || this.totals.homes > 0;
  }

  private async serve(node: Node): Promise<void> {
    const { replica, process, disk } = node;
    if (node.store !== undefined || (!this.isLogComplete && node.name !== 'a')) return;
    const store = await replica.takeOver(Number.POSITIVE_INFINITY, 0);
    if (store === undefined) return;
    let isLost = false;
    store.onLost = () => {
      isLost = true;
      this.totals.deposed++;
    };
    node.store = store;
    let head = this.history.check(disk.image, `the new home ${node.name}`);
    // A later home may have confirmed commits while this one was frozen.
    if (this.log.last === store.claim) this.history.checkConfirmed(head, `the new home ${node.name}`);
    if (await store.open().then(Boolean, () => false)) this.totals.homes++;
    const inFlight = new Set<Promise<void>>();
    while (!isLost && node.store === store) {
      await process.pause(this.phase === 'idle' ? 100 : this.random.next() * 40);
      if (inFlight.size >= 2 || this.phase === 'idle') continue;
      const isDraining = this.phase === 'draining';
      const version =
        isDraining && head.ends.size > 0
          ? this.history.next(head, 1, 0)
          : this.history.next(head, isDraining ? 0 : this.deletes);
      head = version;
      const done: Promise<void> = store
        .commit(version.commit)
        .then(
          () => this.confirm(version, isDraining),
          (error: TrunklineError) => {
            if (isLost) return;
            assert.equal(error.code, 'STORE_FULL', error.message);
            this.history.refused.add(version);
            while (this.history.refused.has(head)) head = head.parent!;
          },
        )
        .catch((error) => void this.violations.push(error))
        .finally(() => inFlight.delete(done));
      inFlight.add(done);
    }
    await store.close();
    if (node.store === store) node.store = undefined;
  }

  private confirm(version: Version, isDraining: boolean): void {
    this.history.confirmed.add(version);
    if (isDraining && version.commit.append.length > 0) this.final = version;
  }

  private claim(node: Node): void {
    this.serve(node).catch((error) => this.violations.push(error));
  }

  private injectFault(): void {
    const home = this.nodes.find(({ store }) => store !== undefined);
    const node = home !== undefined && this.random.next() < 0.6 ? home : this.pick(this.nodes);
    const fault = this.pick(['kill', 'wipe', 'freeze', 'freeze', 'disk', 'stop', 'none', 'none']);
    if (fault === 'freeze') node.process.frozenUntil = this.scheduler.time + this.random.next() * 4000;
    if (fault === 'disk') node.disk.commitsToFail = 1;
    if (fault === 'stop') node.store = undefined;
    if (fault === 'kill' || fault === 'wipe') {
      node.process.isKilled = true;
      this.totals.rebuilds += node.disk.installs;
      node.disk.installs = 0;
      Object.assign(node, this.boot(node.name, fault === 'wipe' && this.isLogComplete ? new MemoryDisk() : node.disk));
    }
    for (const each of this.nodes) if (this.random.next() < 0.35) this.claim(each);
  }

  /** Runs until a condition holds, and meanwhile replaces the home whenever there is none. */
  private async recover(what: string, isDone: () => boolean): Promise<void> {
    for (let waited = 0; !isDone(); waited += 500) {
      if (this.violations.length > 0) throw this.violations[0];
      const errors = this.nodes.map(({ replica }) => replica.status.error);
      assert.ok(waited < RECOVERY_MS, `no recovery: ${what}; ${errors.join('; ')}`);
      if (this.nodes.every(({ store }) => store === undefined)) this.claim(this.pick(this.nodes));
      await this.scheduler.run(500, isDone);
    }
  }

  async run(): Promise<Totals> {
    const { history, nodes, scheduler, totals } = this;
    for (let fault = 0; fault < FAULTS && this.violations.length === 0; fault++) {
      this.injectFault();
      await scheduler.run(this.random.next() * 1500);
      // Aim some faults at the middle of a commit or of a base.
      const kind = this.pick([Kind.PART, Kind.BEGIN, Kind.PIECE, Kind.SEAL, undefined, undefined]);
      if (kind !== undefined) await scheduler.run(700, () => this.log.entries.at(-1)?.bytes[1] === kind);
      for (const { name, disk } of nodes) history.check(disk.image, `the copy of ${name}`);
    }
    this.network.rate = 0;
    for (const { disk } of nodes) disk.commitsToFail = 0;
    // Let frozen homes and delayed requests take effect.
    await scheduler.run(5000);
    this.phase = 'draining';
    await this.recover('the drained queues accept no messages', () => this.final !== undefined);
    this.phase = 'idle';
    await scheduler.run(1000);
    const versions = () => nodes.map(({ disk }) => String(Buffer.from(disk.image.records.get('version') ?? [])));
    await this.recover('the copies differ', () => new Set(versions()).size === 1);
    // A node that joins now has nothing but the log.
    nodes.push({ name: 'd', ...this.boot('d', new MemoryDisk()) });
    await this.recover('an empty node cannot catch up', () => new Set(versions()).size === 1);
    for (const { name, disk } of nodes) {
      history.checkConfirmed(history.check(disk.image, `the copy of ${name}`), `the copy of ${name}`);
      totals.rebuilds += disk.installs;
    }
    if (this.violations.length > 0) throw this.violations[0];
    return { ...totals, confirmed: history.confirmed.size, refused: history.refused.size };
  }
}

/** Runs the given seeds and returns their summed totals. Throws at the first violation. */
export async function simulate(first: number, last: number): Promise<Totals> {
  const sum: Totals = { confirmed: 0, refused: 0, homes: 0, deposed: 0, rebuilds: 0 };
  for (let seed = first; seed <= last; seed++) {
    const totals = await new Simulation(seed).run().catch((error: Error) => {
      throw new Error(`seed ${seed}: ${error.message}`, { cause: error });
    });
    for (const key of Object.keys(sum) as (keyof Totals)[]) sum[key] += totals[key];
  }
  return sum;
}
