import { type SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';
import { LeaseLog } from '../lease-log.js';
import { Network } from '../network.js';
import { FaultyNetwork, MemoryLog } from '../replication/memory-log.js';
import type { Outcome } from '../simulation.js';
import { type Check, Checker } from './checker.js';
import { Host } from './dispatchers.js';
import { Operator, Publisher, Worker } from './participants.js';
import { BLOCKED, drawOptions, drawScenario, QUEUE, REGIONS, type Scenario } from './scenario.js';
import { cause, LONGEST_FAULT } from './troubles.js';

const TROUBLE_TIME = 8000;
const SETTLE_WITHIN = 90_000;

interface Settings {
  readonly options: object;
  readonly isOrdered: boolean;
}

/** Runs one seed: jobs amid trouble, a recovery of all keys but one, a complete drain, and a review of the history. */
export class OrderSimulation {
  readonly scenario: Scenario;
  readonly checker: Checker;
  readonly network: Network;
  readonly leases: LeaseLog | undefined;
  /** The log of replicated queues, and the network to it. */
  readonly log = new MemoryLog(64 * 1024, 100_000_000);
  readonly toLog: FaultyNetwork<SimProcess>;
  readonly hosts: readonly Host[];
  readonly workers: Worker[] = [];
  readonly operator: Operator;
  readonly publisher: Publisher;
  settings: Settings;
  phase: 'trouble' | 'recovery' | 'drain' = 'trouble';
  private restarts = 0;

  constructor(readonly world: SimulatedRuntime) {
    const { dice } = world;
    const scenario = drawScenario(dice);
    const isSingle = scenario.topology === 'single';
    this.scenario = scenario;
    this.settings = { options: drawOptions(dice, scenario), isOrdered: true };
    world.trace(JSON.stringify({ ...scenario, ...this.settings.options }));
    this.checker = new Checker(world, scenario);
    this.network = new Network(world, scenario.network, { sent() {}, delivered() {}, damaged() {} });
    this.leases = isSingle ? undefined : new LeaseLog(world, 5);
    this.toLog = new FaultyNetwork({ after: (ms, run, process) => world.later(ms, run, process) }, dice);
    this.toLog.rate = 0.001;
    this.hosts = Array.from({ length: isSingle ? 1 : 3 }, (_, index) => new Host(this, index));
    for (const host of this.hosts) host.start();
    this.operator = new Operator(this);
    this.publisher = new Publisher(this);
  }

  get home(): Host {
    return this.hosts.find(({ isHome }) => isHome) ?? this.hosts[0]!;
  }

  reload(change: Partial<Settings>): void {
    this.world.trace(`reload ${JSON.stringify(change)}`);
    this.settings = { ...this.settings, ...change };
    for (const host of this.hosts) host.reload();
  }

  /** Ends a process, at once if it has no `stop`, and calls `start` after the downtime. */
  restart(process: SimProcess, downtime: number, stop: (() => Promise<unknown>) | undefined, start: () => void): void {
    const { world, network } = this;
    const exit = () => {
      world.trace(`${process.name} exits`);
      for (const wire of stop ? [...network.wires] : [])
        if (wire.dialler === process || wire.acceptor === process) network.finish(wire);
      process.kill();
      world.later(downtime, () => {
        this.restarts--;
        start();
      });
    };
    this.restarts++;
    world.trace(`${process.name} ${stop ? 'stops' : 'crashes'}`);
    if (stop === undefined) exit();
    else world.later(0, () => void stop().then(() => world.later(0, exit)), process);
  }

  async run(): Promise<void> {
    const { checker, scenario } = this;
    checker.count(scenario.topology);
    checker.count(`storage ${scenario.storage}`);
    if (scenario.hasRoles) checker.count('role filters');
    if (scenario.hasLoner) checker.count('consumers without a group');
    await this.startWorkers();
    const home = this.home;
    await this.trouble();
    await this.recover();
    if (this.home !== home) checker.count('takeovers');
    await this.drain();
  }

  private async startWorkers(): Promise<void> {
    const { world, scenario, workers, operator } = this;
    for (const group of scenario.groups) if (group.name !== '') operator.createGroup(group);
    await this.expectNone('progress', () => (operator.pending > 0 ? 'the groups do not exist' : undefined));
    for (const group of scenario.groups) {
      const regions: (string | undefined)[] = group.name !== '' && scenario.hasRoles ? [...REGIONS] : [undefined];
      while (group.name !== '' && regions.length < 3 && world.dice.chance(0.5)) regions.push(undefined);
      for (const region of regions)
        workers.push(new Worker(this, `worker-${workers.length}-${group.name}`, group, region));
    }
    await this.expectNone('progress', () => this.findBusy());
  }

  private async trouble(): Promise<void> {
    const { world, scenario, publisher } = this;
    const { dice } = world;
    const troubleRate = dice.pick([0.05, 0.15, 0.3]);
    for (const end = world.now + TROUBLE_TIME; world.now < end; await this.wait(dice.pick([3, 20, 100, 400]))) {
      if (dice.chance(troubleRate)) world.later(0, () => cause(this, dice.pick(scenario.troubles)));
      world.later(0, () => {
        for (let count = dice.pick([1, 1, 1, 5]); count > 0; count--) publisher.publish();
      });
    }
  }

  /** Every key but the blocked one must catch up, and run a new job that follows one of the blocked key. */
  private async recover(): Promise<void> {
    const { world, checker, scenario, publisher } = this;
    this.phase = 'recovery';
    await this.wait(LONGEST_FAULT);
    world.trace('calm');
    this.network.heal();
    await this.expectNone('progress', () => this.findBusy());
    const keys = [BLOCKED, BLOCKED, ...Array.from({ length: scenario.keys }, (_, index) => `k${index + 1}`)];
    world.later(0, () => {
      for (const key of keys)
        for (const tag of ['common', 'rare']) publisher.publish({ key, tag, delayMs: 0, ttlMs: 0 });
    });
    // A consumer without a group receives nothing past a held message.
    await this.expectFinished('progress', () =>
      checker.findUnfinished(({ key }, { name }) => key !== BLOCKED && name !== ''),
    );
    if (checker.findUnfinished(({ key }, { name }) => key === BLOCKED && name !== '') !== undefined)
      checker.count('recoveries beside a blocked key');
  }

  private async drain(): Promise<void> {
    const { world, checker, hosts, operator } = this;
    world.trace('drain');
    this.phase = 'drain';
    await this.expectFinished('lost', () => checker.findUnfinished(() => true));
    let left: string | undefined;
    const list = async () => {
      const { groups, messages } = (await operator.client.queues.list()).find(({ code }) => code === QUEUE)!;
      const busy = groups.find(({ waiting, outstanding }) => waiting + outstanding > 0);
      left = busy || (messages > 0 && !this.scenario.hasLoner) ? JSON.stringify({ messages, busy }) : undefined;
    };
    await this.poll('progress', list, () => left && `the queue has not drained: ${left}`);
    await this.expectFinished('lost', () => checker.findUnfinished(() => true));
    await this.expectNone('leaks', () => {
      // Only a publish would discard the expired state of a disconnected consumer without a group.
      for (const { dispatcher } of hosts) dispatcher.queues.find(QUEUE)?.groupSet.endDetached();
      const host = hosts.find(({ dispatcher }) => dispatcher.core.memory.held.bytes !== 0);
      return host && `${host.name} has ${host.dispatcher.core.memory.held.bytes} bytes in the account of held messages`;
    });
    checker.review();
  }

  private findBusy(): string | undefined {
    if (this.restarts > 0 || !this.hosts.every(({ isRunning }) => isRunning)) return 'a process has not restarted';
    if (this.operator.pending > 0) return 'a task of the operator has not ended';
    if (this.publisher.unanswered > 0) return 'a publish has not ended';
    const worker = this.workers.find(({ consumer }) => consumer.state !== 'active');
    return worker && `${worker.process.name} is ${worker.consumer.state}`;
  }

  private expectFinished(check: Check, find: () => string | undefined): Promise<void> {
    return this.poll(check, () => this.operator.readDeadLetters(), find);
  }

  /** Lets the operator repeat a query until `find` has no complaint. */
  private async poll(check: Check, query: () => Promise<unknown>, find: () => string | undefined): Promise<void> {
    const { world } = this;
    for (const end = world.now + SETTLE_WITHIN; ; await this.wait(500)) {
      world.later(0, () => this.operator.do(query));
      await this.expectNone('progress', () => this.findBusy());
      if (find() === undefined) return;
      if (world.now <= end) continue;
      // A breach of the order is the likelier cause, and the more precise report.
      this.checker.review();
      this.checker.fail(check, find()!);
    }
  }

  private async expectNone(check: Check, find: () => string | undefined): Promise<void> {
    if (!(await this.world.until(SETTLE_WITHIN, 50, () => find() === undefined))) this.checker.fail(check, find()!);
  }

  private wait(ms: number): Promise<void> {
    return this.world.run(this.world.now + ms);
  }
}

export async function simulateOrdering(seed: number, print?: (line: string) => void): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  world.drainsMicrotasks = true;
  const simulation = new OrderSimulation(world);
  const fail = (reason: unknown) => world.fail(reason);
  process.on('unhandledRejection', fail);
  const unwatch = simulation.checker.watch();
  await simulation.run().catch(fail);
  unwatch();
  await new Promise((resolve) => setImmediate(resolve));
  process.off('unhandledRejection', fail);
  const { events, now, fingerprint, failure } = world;
  const { coverage, jobs } = simulation.checker;
  return { seed, failure, events, time: now, fingerprint, messages: jobs.length, coverage };
}
