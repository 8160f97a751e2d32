import { OUTCOME_LIFETIME } from '../../../../dispatcher/dist/streams/commands/kept-outcomes.js';
import { type SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';
import { LeaseLog } from '../lease-log.js';
import { Network } from '../network.js';
import type { Outcome } from '../simulation.js';
import { type Check, Checker } from './checker.js';
import { Host } from './dispatchers.js';
import { Caller, ProviderProcess } from './participants.js';
import { DEADLINE, drawOptions, drawScenario, PATIENCE, repeatsOf, type Scenario } from './scenario.js';
import { cause, LONGEST_FAULT } from './troubles.js';

const TROUBLE_TIME = 8000;
/** Ends before the callers' long timeout, so that a forgotten command does not pass as an unknown outcome. */
const SETTLE_WITHIN = 20_000;

interface Settings {
  readonly options: object;
  readonly hasService: boolean;
  readonly isPermitted: boolean;
}

/** Runs one seed: commands amid trouble, a recovery, commands that must succeed, and a search for leaks. */
export class CommandSimulation {
  readonly scenario: Scenario;
  /** Whether callers mark the repeat of an unknown outcome, and whether the service is idempotent as well. */
  readonly repeats: ReturnType<typeof repeatsOf>;
  readonly checker: Checker;
  readonly network: Network;
  readonly leases: LeaseLog | undefined;
  readonly hosts: readonly Host[];
  readonly providers: readonly ProviderProcess[];
  readonly callers = new Set<Caller>();
  settings: Settings;
  isCalm = false;
  private callerCount = 0;
  private restarts = 0;

  constructor(readonly world: SimulatedRuntime) {
    const { dice } = world;
    const scenario = drawScenario(dice);
    this.scenario = scenario;
    this.repeats = repeatsOf(world.seed);
    this.settings = { options: drawOptions(dice, scenario), hasService: true, isPermitted: true };
    world.trace(JSON.stringify({ ...scenario, repeats: this.repeats, ...this.settings.options }));
    this.checker = new Checker(world, scenario.profile === 'any', scenario.nodes > 1, this.repeats === 'idempotent');
    const times = { delay: dice.pick([1, 5, 20]), jitter: dice.pick([1, 15]), redial: dice.pick([20, 200]) };
    this.network = new Network(world, times, this.checker);
    this.leases = scenario.nodes > 1 ? new LeaseLog(world, dice.pick([2, 20])) : undefined;
    this.hosts = Array.from({ length: scenario.nodes }, (_, index) => new Host(this, index));
    this.providers = Array.from({ length: scenario.providers }, (_, index) => new ProviderProcess(this, index));
  }

  /** Whether handlers may hang, and callers may time out or abort. */
  get isRough(): boolean {
    return this.scenario.profile === 'any' && !this.isCalm;
  }

  addCaller(hosts = this.hosts): Caller {
    const addresses = (hosts.length > 1 ? this.world.dice.shuffle(hosts) : hosts).map(({ address }) => address);
    const caller = new Caller(this, `caller-${++this.callerCount}`, addresses);
    this.callers.add(caller);
    return caller;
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
    const { world, checker, scenario } = this;
    checker.count(`${scenario.nodes > 1 ? 'cluster' : 'single'}: ${scenario.profile}`);
    if (scenario.hasStaticProviders) checker.count('static providers');
    await this.wait(scenario.nodes > 1 ? 3000 : 300);
    for (let count = world.dice.between(1, 3); count > 0; count--) this.addCaller();
    await this.trouble();
    await this.recover();
    await this.serveAll();
    await this.findLeaks();
  }

  private async trouble(): Promise<void> {
    const { world, scenario } = this;
    const { dice } = world;
    const [troubleRate, burst] = [dice.pick([0.04, 0.1, 0.25]), dice.pick([1, 3, 12])];
    for (const end = world.now + TROUBLE_TIME; world.now < end; await this.wait(dice.pick([0, 3, 20, 100, 300]))) {
      if (dice.chance(troubleRate)) world.later(0, () => cause(this, dice.pick(scenario.troubles)));
      const caller = dice.pick([...this.callers]);
      const send = () => {
        for (let count = dice.chance(0.1) ? burst : 1; count > 0; count--)
          caller.send(caller.newOrder(dice.chance(0.6)));
      };
      world.later(0, send, caller.process);
    }
  }

  private async recover(): Promise<void> {
    await this.wait(LONGEST_FAULT);
    this.world.trace('calm');
    this.isCalm = true;
    this.network.heal();
    await this.expectNone('settled', () => (this.restarts > 0 ? 'a process has not stopped' : undefined));
    await this.wait(PATIENCE + DEADLINE);
    await this.settle();
  }

  /** Each old caller, and a new one at each dispatcher, gets an answer, and the same one for the repeated key. */
  private async serveAll(): Promise<void> {
    for (const host of this.hosts) this.addCaller([host]);
    for (const caller of this.callers) {
      const order = caller.newOrder(true);
      for (let count = 0; count < 2; count++) {
        const attempt = caller.send(order);
        await this.settle();
        if (attempt.result !== order.runs[0]?.produced)
          this.checker.fail('settled', `after the recovery, attempt ${attempt.id} has ended with ${attempt.result}`);
      }
    }
  }

  private async findLeaks(): Promise<void> {
    const { hosts, providers, checker, world } = this;
    await this.expectNone('leaks', () =>
      providers.some(({ running }) => running.size > 0)
        ? 'a handler still runs'
        : hosts.map((host) => host.leftover()).find(Boolean),
    );
    // Five minutes of a cluster's heartbeats would take longer than the rest of the run.
    if (hosts.length > 1 || world.dice.chance(0.7)) return;
    for (const { process } of [...this.callers, ...providers]) process.kill();
    await this.wait(OUTCOME_LIFETIME);
    const { cache } = hosts[0]!.dispatcher.core.memory;
    await this.expectNone('leaks', () => (cache.bytes === 0 ? undefined : `outcomes still use ${cache.bytes} bytes`));
    checker.count('expiries of all outcomes');
  }

  private settle(): Promise<void> {
    return this.expectNone('settled', () => {
      const [attempt] = [...this.callers].flatMap(({ pending }) => [...pending]);
      return attempt && `attempt ${attempt.id} has not ended`;
    });
  }

  private async expectNone(check: Check, find: () => string | undefined): Promise<void> {
    if (!(await this.world.until(SETTLE_WITHIN, 100, () => find() === undefined))) this.checker.fail(check, find()!);
  }

  private wait(ms: number): Promise<void> {
    return this.world.run(this.world.now + ms);
  }
}

export async function simulateCommands(seed: number, print?: (line: string) => void): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  world.drainsMicrotasks = true;
  const simulation = new CommandSimulation(world);
  const fail = (reason: unknown) => world.fail(reason);
  process.on('unhandledRejection', fail);
  await simulation.run().catch(fail);
  await new Promise((resolve) => setImmediate(resolve));
  process.off('unhandledRejection', fail);
  const { events, now, fingerprint, failure } = world;
  const { coverage } = simulation.checker;
  return { seed, failure, events, time: now, fingerprint, messages: coverage.get('attempts') ?? 0, coverage };
}
