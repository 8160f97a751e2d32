// Calls with default options: no answer is older than its call, bursts share runs, and a resend repeats no run.
import type { Provider, Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { Network } from '../network.js';
import type { Outcome } from '../simulation.js';
import { TierProvider } from '../tier-provider.js';
import { Tiers, TOPOLOGIES } from '../tiers.js';
import { Model } from './model.js';
import {
  CODES,
  configurationOf,
  drawScenario,
  MILD_TROUBLES,
  type Scenario,
  STYLES,
  type Style,
  TROUBLES,
} from './scenario.js';
import { makeTrouble } from './troubles.js';

// All times are in virtual milliseconds.
const STEP = 250;
const DURATIONS = [0, 100, 700, 2500, 9000];
/** Outlasts several troubles in a row. */
const TIMEOUT = 120_000;
const BURST = { calls: 20, within: 50, duration: 200 };

interface Params {
  readonly request: number;
  readonly ms: number;
  /** Number of responses before the answer, unless `provideCall` serves the request. */
  readonly progress: number;
}

interface Target {
  readonly style: Style;
  readonly params: Params;
}

/** A client that knows one dispatcher, so that its resends reach the same one. */
interface Caller {
  readonly process: SimProcess;
  readonly client: Client;
}

/** Runs one seed: calls without faults, troubles, and the recovery from them. */
export class CallSimulation {
  readonly scenario: Scenario;
  readonly model: Model;
  readonly network: Network;
  readonly tiers: Tiers;
  readonly providers: TierProvider[];
  readonly callers: Caller[];
  reloads = 0;
  /** The request of each style that all callers make during the whole run. */
  private readonly popular: Target[];

  constructor(readonly world: SimulatedRuntime) {
    const { dice } = world;
    const scenario = drawScenario(dice);
    this.scenario = scenario;
    world.trace(JSON.stringify(scenario));
    this.model = new Model(
      () => world.now,
      (check, what) => world.fail(new Violation(check, 'calls', what)),
    );
    const times = { delay: dice.pick([1, 5]), jitter: dice.pick([1, 15]), redial: 200 };
    this.network = new Network(world, times, { sent() {}, delivered() {}, damaged() {} });
    this.tiers = new Tiers(world, this.network, {
      topology: scenario.topology,
      limits: {},
      configuration: (place) => configurationOf(scenario, place, this.reloads),
    });
    const setup = { everywhere: scenario.everywhere, serve: this.serve.bind(this) };
    this.providers = Array.from(
      { length: scenario.providers },
      (_, at) => new TierProvider(world, this.tiers, { ...setup, name: `provider-${at}` }),
    );
    this.callers = Array.from({ length: 3 }, (_, at) => this.join(at));
    this.popular = STYLES.map((style) => this.target('popular', dice.pick(DURATIONS), style));
  }

  private serve(provider: Provider, process: SimProcess): void {
    const { world, model } = this;
    const handle = async ({ params }: { params: unknown }) => {
      const { request, ms } = params as Params;
      const run = model.started(request);
      world.trace(`run ${run} of request ${request} starts at ${process.name}`);
      if (ms > 0) await new Promise<void>((resolve) => world.later(ms, resolve, process));
      return { run };
    };
    const report = (call: Subscription) => {
      for (let step = 0; step < (call.params as Params).progress; step++) call.respond({ step });
      return handle(call);
    };
    provider.provide(CODES.declared, report);
    provider.provideCall(CODES.provideCall, handle);
    provider.provide(CODES.provide, report);
  }

  /** The first caller uses the outermost tier. */
  private join(index: number): Caller {
    const { world, tiers } = this;
    const { name, address } = index === 0 ? tiers.hosts.at(-1)! : world.dice.pick(tiers.hosts);
    const process = new SimProcess(world, `caller-${index}`, {});
    const client = new Client(tiers.connect(process, [address]));
    world.trace(`${process.name} uses ${name}`);
    client.on('error', (error) => world.fail(error));
    return { process, client };
  }

  private target(kind: string, ms: number, style = this.world.dice.pick(STYLES), maxRuns?: number): Target {
    const progress = this.world.dice.pick([0, 0, 1, 3]);
    return { style, params: { request: this.model.open(`${kind}, ${style}`, maxRuns), ms, progress } };
  }

  private call({ style, params }: Target, delay: number, execution?: string): void {
    const { world, model } = this;
    const { process, client } = world.dice.pick(this.callers);
    const send = () => {
      const call = model.called(params.request, execution !== undefined);
      world.trace(`${process.name} calls request ${params.request}, which takes ${params.ms} ms`);
      client.request(CODES[style], { params, execution, timeoutMs: TIMEOUT }).then(
        (answer) => {
          const { run } = answer.json() as { run?: number };
          world.trace(`${process.name} gets run ${run} of request ${params.request}`);
          model.answered(call, run);
        },
        ({ code, message }) => model.failed(call, `${code}: ${message}`),
      );
    };
    world.later(delay, send, process);
  }

  /** A subscription may join a running call, but must not make a caller join one. */
  private subscribe({ style, params }: Target): void {
    const { process, client } = this.world.dice.pick(this.callers);
    const open = () => {
      this.world.trace(`${process.name} subscribes to request ${params.request}`);
      this.model.subscribed(params.request);
      client.subscribe(CODES[style], { params }, () => {}).on('error', () => {});
    };
    this.world.later(0, open, process);
  }

  /** Each hop can split a burst once more, and so can the first calls of different nodes. */
  private burst(): void {
    const { nodes, relays } = TOPOLOGIES[this.scenario.topology];
    const target = this.target('burst', BURST.duration, undefined, 2 + relays + (nodes > 1 ? 2 : 0));
    for (let count = 0; count < BURST.calls; count++) this.call(target, this.world.dice.between(0, BURST.within));
    this.model.count('bursts');
  }

  /** Calls that cannot share a run, so that each further run is a repeat. */
  private series(): void {
    const { dice } = this.world;
    const target = this.target('series', dice.pick(DURATIONS));
    for (let count = dice.pick([1, 1, 3]); count > 0; count--) this.call(target, (count - 1) * 1500);
  }

  private async pass(ms: number): Promise<void> {
    const { world } = this;
    const { dice } = world;
    for (let step = 0; step * STEP < ms; step++) {
      const popular = dice.pick(this.popular);
      this.call(popular, dice.between(0, STEP), dice.chance(0.1) ? 'key' : undefined);
      // Nothing tells the dispatcher that a subscription to a `provide` handler will end.
      if (popular.style !== 'provide' && dice.chance(0.05)) this.subscribe(popular);
      if (dice.chance(0.4)) this.series();
      if (dice.chance(0.03)) this.burst();
      await world.run(world.now + STEP);
    }
  }

  async run(): Promise<void> {
    const { world, model, scenario } = this;
    const { dice } = world;
    model.count(scenario.topology);
    await world.run(world.now + 3000);
    this.burst();
    await this.pass(4000);
    for (let count = dice.between(2, 5); count > 0; count--) {
      makeTrouble(this, dice.pick(scenario.isMild ? MILD_TROUBLES : TROUBLES));
      await this.pass(dice.pick([500, 3000, 10_000]));
    }
    world.trace('recovery');
    await world.run(Math.max(world.now, model.calmFrom) + 1);
    await this.pass(2000);
    await world.run(world.now + 3000);
    if (await world.until(40_000, 500, () => model.pending.size === 0)) return;
    const { request, at } = [...model.pending][0]!;
    throw new Violation('answered', 'calls', `the call of ${request.name} at ${at} is still waiting`);
  }
}

export async function simulateCalls(seed: number, print?: (line: string) => void): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  const simulation = new CallSimulation(world);
  await simulation.run().catch((error) => world.fail(error));
  const { events, now, fingerprint, failure } = world;
  const { coverage } = simulation.model;
  const messages = coverage.get('answers of a later run') ?? 0;
  return { seed, failure, events, time: now, fingerprint, messages, coverage };
}
