// A value, events and a table, with no option but their kind and with the default timers.
import { Client } from '@trunkline/subscriber/core';
import { SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { Network } from '../network.js';
import type { Outcome } from '../simulation.js';
import { TierProvider } from '../tier-provider.js';
import { addressesOf, Tiers, TOPOLOGIES } from '../tiers.js';
import { Model } from './model.js';
import { EventReader, MapReader, PACES, type Pace, type Reader, TableReader } from './readers.js';
import { configurationOf, drawScenario, KINDS, type Kind, type Scenario, TROUBLES } from './scenario.js';
import { LONGEST_DELAY, Sources } from './sources.js';
import { makeTrouble, THIN_LINK } from './troubles.js';

// All times are in virtual milliseconds.
const STEP = 100;
/** Long enough for slow readers to be late twice. */
const BUSY_TIME = 18_000;
const AGREE_WITHIN = 60_000;

/** The number of steps between changes. A `quiet` source changes once, just after a trouble has begun. */
const ACTIVITIES = { busy: 1, sparse: 20, quiet: Infinity };

/** Runs one seed: a busy period without faults, troubles, and the recovery from them. */
export class KindSimulation {
  readonly scenario: Scenario;
  readonly model: Model;
  readonly network: Network;
  readonly tiers: Tiers;
  readonly sources: Sources;
  readonly providers: TierProvider[];
  reloads = 0;
  private readonly readers = new Map<SimProcess, Reader>();

  constructor(readonly world: SimulatedRuntime) {
    const { dice } = world;
    const scenario = drawScenario(dice);
    this.scenario = scenario;
    world.trace(JSON.stringify(scenario));
    this.model = new Model(
      () => world.now,
      (check, what) => world.fail(new Violation(check, 'kinds', what)),
    );
    const times = { delay: dice.pick([1, 5]), jitter: dice.pick([1, 15]), redial: 200 };
    this.network = new Network(world, times, { sent() {}, delivered() {}, damaged() {} });
    this.tiers = new Tiers(world, this.network, {
      topology: scenario.topology,
      limits: {},
      configuration: (place) => configurationOf(scenario, place, this.reloads),
    });
    this.sources = new Sources(world, this.model, scenario);
    const setup = { everywhere: scenario.everywhere, serve: this.sources.serve.bind(this.sources) };
    this.providers = Array.from(
      { length: scenario.providers },
      (_, at) => new TierProvider(world, this.tiers, { ...setup, name: `provider-${at}` }),
    );
    world.afterStep = (process) => this.readers.get(process)?.check();
  }

  private join(kind: Kind, pace: Pace): void {
    const { world, scenario } = this;
    const { dice } = world;
    const { relays } = TOPOLOGIES[scenario.topology];
    const tier = dice.chance(0.6) ? relays : dice.between(0, relays);
    const name = `${pace}-${kind}-${this.readers.size}`;
    world.trace(`${name} joins at tier ${tier}`);
    const process = new SimProcess(world, name, {});
    if (pace === 'page') this.network.pages.set(process, THIN_LINK);
    const client = new Client(this.tiers.connect(process, addressesOf(scenario.topology, tier)));
    client.on('error', (error) => world.fail(error));
    const hasTable = kind === 'table' && (pace === 'fast' || pace === 'page') && dice.chance(0.6);
    const Type = kind === 'events' ? EventReader : hasTable ? TableReader : MapReader;
    this.readers.set(process, new Type(this, { name, kind, pace, tier, process, client }));
  }

  async run(): Promise<void> {
    const { world, model, scenario } = this;
    const { dice } = world;
    for (const fact of [scenario.topology, `events: ${scenario.events}`, `table: ${scenario.table}`]) model.count(fact);
    await world.run(world.now + 3000);
    model.disturb(LONGEST_DELAY + 1000);
    for (const kind of KINDS) for (const pace of dice.some(PACES, 0.5)) this.join(kind, pace);
    await this.pass(model.calmFrom - world.now, 'sparse');
    await this.pass(BUSY_TIME, 'busy');
    for (let count = dice.between(2, 5); count > 0; count--) {
      makeTrouble(this, dice.pick(TROUBLES));
      const activity = dice.pick(['busy', 'sparse', 'quiet', 'quiet'] as const);
      await this.pass(dice.pick([500, 3000, 15_000]), activity);
      if (dice.chance(0.7)) this.join(dice.pick(KINDS), dice.pick(PACES));
      await this.pass(dice.pick([0, 3000, 10_000]), activity);
    }
    await this.recover();
  }

  /** Every reader must be live with the newest data, also without a further change of the value or the table. */
  private async recover(): Promise<void> {
    const { world, model } = this;
    world.trace('recovery');
    await this.pass(Math.max(0, model.calmFrom - world.now), 'quiet');
    await this.agree(({ seat }) => seat.kind !== 'events');
    await this.pass(LONGEST_DELAY + 2000, 'sparse');
    await this.agree(() => true);
  }

  private async agree(select: (reader: Reader) => boolean): Promise<void> {
    const readers = [...this.readers.values()].filter(select);
    const lagging = () => readers.find((reader) => reader.state !== 'live' || !reader.isUpToDate);
    if (await this.world.until(AGREE_WITHIN, 500, () => lagging() === undefined)) return;
    const { seat, state } = lagging()!;
    throw new Violation('recovery', 'kinds', `${seat.name} is ${state}, and not live with the newest data`);
  }

  private async pass(ms: number, activity: keyof typeof ACTIVITIES): Promise<void> {
    const { world } = this;
    for (let step = 0; step * STEP < ms; step++) {
      await world.run(world.now + STEP);
      // Fewer events let a slow reader, which may not skip them, catch up in the end.
      if (step % ACTIVITIES[activity] === 0) this.sources.change(step % 2 === 0);
      for (const reader of this.readers.values()) reader.check();
    }
  }
}

export async function simulateKinds(seed: number, print?: (line: string) => void): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  const simulation = new KindSimulation(world);
  await simulation.run().catch((error) => world.fail(error));
  const { events, now, fingerprint, failure } = world;
  const { coverage } = simulation.model;
  return {
    seed,
    failure,
    events,
    time: now,
    fingerprint,
    messages: simulation.sources.versions.value.newest,
    coverage,
  };
}
