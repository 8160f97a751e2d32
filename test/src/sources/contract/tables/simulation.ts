import { type Configuration, Dispatcher } from '@trunkline/dispatcher/internal';
import { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Table } from '@trunkline/subscriber/core';
import type { SourceIo } from '../../../../../dispatcher/dist/sources/process/io.js';
import { Network } from '../../../sim/network.js';
import type { Outcome } from '../../../sim/simulation.js';
import { ADDRESS, configure, noHandlers } from '../../../support/memory-dispatcher.js';
import { SimProcess, SimulatedRuntime } from '../../../support/simulated-runtime.js';
import { seedGlobals } from '../determinism.js';
import { ChangeFeed, FEEDS } from './change-feed.js';
import { Model, type Row } from './model.js';
import { PAGINGS, PolledList } from './polled-list.js';
import { FAULTS, type Fault, type Upstream } from './upstream.js';

const CODE = 1;
/** The longest backoff with its jitter, and the time for two passes or a snapshot after it, in ms. */
const RECOVERY = 400_000;
const NO_TAP = { sent() {}, delivered() {}, damaged() {} };

export type TableKind = keyof typeof PAGINGS | keyof typeof FEEDS;
export const tableKinds = [...Object.keys(PAGINGS), ...Object.keys(FEEDS)] as TableKind[];
export const isPolled = (kind: TableKind): kind is keyof typeof PAGINGS => kind in PAGINGS;

export const EVENTS = ['disconnect', 'kill runner', 'stop runner', 'kill dispatcher', 'new subscriber'] as const;

/** Overrides what the seed draws. */
export interface Situation {
  readonly faults?: readonly Fault[];
  readonly events?: readonly (typeof EVENTS)[number][];
}

/** Validation takes longer than a short run, so each configuration is parsed once. */
const parsed = new Map<string, { readonly dispatcher: Configuration; readonly runner: Configuration }>();

function configurationsOf({ options }: Upstream) {
  const text = JSON.stringify(options);
  const service = { code: CODE, source: options.source };
  const more = options.shared && { sources: { upstream: options.shared } };
  const both = parsed.get(text) ?? {
    dispatcher: configure([{ ...service, providers: 'dynamic' }], more),
    runner: configure([service], more),
  };
  parsed.set(text, both);
  return both;
}

const textOf = (rows: Iterable<Row>) => String([...rows].map(({ id, version }) => `${id}@${version}`).sort());

/** One run: changes, faults and restarts, and then a quiet upstream that all tables must come to equal. */
class Simulation {
  private readonly world: SimulatedRuntime;
  private readonly network: Network;
  private readonly tables = new Set<Table<Row>>();
  /** The tables that have not noticed the loss of their dispatcher yet, which can take its heartbeat timeout. */
  private readonly unaware = new Set<Table<Row>>();
  private dispatcher: SimProcess | undefined = undefined;
  private running: { readonly process: SimProcess; readonly runner: SourceRunner } | undefined = undefined;
  private serial = 0;

  constructor(
    private readonly model: Model,
    private readonly upstream: Upstream,
  ) {
    this.world = model.world;
    this.network = new Network(this.world, { delay: 1, jitter: 3, redial: 100 }, NO_TAP);
  }

  async run(situation: Situation): Promise<void> {
    const { world, model, upstream, tables } = this;
    const { dice } = world;
    const { faults = dice.some(FAULTS, dice.pick([0.2, 0.8])), events = dice.some(EVENTS, 0.6) } = situation;
    upstream.faults = faults;
    this.startDispatcher();
    this.startRunner();
    this.subscribe();
    this.watch();
    for (let phase = dice.between(3, 6); phase > 0; phase--) {
      upstream.share = dice.pick([0, 0.1, 0.4, 1]);
      const changeEvery = dice.pick([0, 0, 300, 3000]);
      const end = world.now + dice.between(3000, 20_000);
      for (let at = world.now; changeEvery > 0 && at < end; at += dice.between(1, 2 * changeEvery))
        world.later(at - world.now, () => model.change());
      for (let count = dice.between(0, 3); count > 0; count--)
        world.later(dice.between(0, end - world.now), () => this.cause(dice.pick(events)));
      await world.run(end);
    }
    world.trace('CALM');
    upstream.share = 0;
    const isOver = () => world.now > model.settledAt && [...tables].every((table) => this.isLive(table));
    if (await world.until(RECOVERY, 500, isOver)) this.compare();
    else model.violated('recovery', `the tables are ${[...tables].map(({ status, reason }) => `${status} ${reason}`)}`);
    await world.run(world.now);
  }

  private isLive(table: Table<Row>): boolean {
    return table.status === 'live' && !this.unaware.has(table);
  }

  private watch(): void {
    this.compare();
    this.world.later(250, () => this.watch());
  }

  private compare(): void {
    const { model, world } = this;
    if (world.now < model.settledAt) return;
    const expected = textOf(model.rows.filter(({ state }) => state === 'open'));
    for (const table of this.tables) {
      if (!this.isLive(table)) continue;
      const shown = textOf(table.values());
      model.count('live tables compared');
      if (shown !== expected) model.violated('equality', `a table is live with [${shown}] instead of [${expected}]`);
    }
  }

  private subscribe(): void {
    const { world, model, upstream, tables } = this;
    const name = `table-${++this.serial}`;
    const process = new SimProcess(world, name, {});
    const client = new Client(this.dial(process));
    const table = client.table<Row>(CODE);
    const known = new Map<string, Row>();
    tables.add(table);
    table.on('change', (keys) => {
      for (const key of keys) {
        const [before, row] = [known.get(key), table.get(key)];
        world.trace(`${name} has ${key}@${row?.version ?? 'none'}`);
        if (row !== undefined) known.set(key, row);
        else if (known.delete(key)) {
          model.count('rows removed');
          if (!model.hasLeft(before!) && !upstream.hasHidden(key)) model.violated('deletion', `${name} lost ${key}`);
        }
      }
      this.compare();
    });
    table.on('status', (status, reason) => {
      world.trace(`${name} is ${status} ${reason}`);
      this.unaware.delete(table);
      this.compare();
      if (status !== 'ended') return;
      if (known.size > 0) model.violated('recovery', `${name} had rows, and ended with ${reason}`);
      // A 404 refuses a request that has never had data.
      world.later(5000, () => {
        tables.delete(table);
        process.kill();
        this.subscribe();
      });
    });
    table.on('error', () => {});
    client.on('error', (error) => world.fail(error));
  }

  private cause(event: (typeof EVENTS)[number]): void {
    const { world, upstream, running, dispatcher } = this;
    const downtime = world.dice.pick([100, 2000, 10_000]);
    world.trace(event.toUpperCase());
    if (event === 'disconnect') upstream.disturb();
    else if (event === 'new subscriber') {
      if (this.tables.size < 3) this.subscribe();
    } else if (event === 'kill dispatcher') {
      if (dispatcher === undefined) return;
      this.dispatcher = undefined;
      dispatcher.kill();
      for (const table of this.tables) this.unaware.add(table);
      upstream.restarted();
      world.later(downtime, () => this.startDispatcher());
      if (world.dice.chance(0.5)) this.cause('kill runner');
    } else {
      if (running === undefined) return;
      this.running = undefined;
      const kill = () => {
        running.process.kill();
        upstream.restarted();
        world.later(downtime, () => this.startRunner());
      };
      if (event === 'kill runner') kill();
      else {
        running.runner.close().catch((error) => world.fail(error));
        upstream.restarted();
        world.later(1000, kill);
      }
    }
    this.model.count(event);
  }

  private startDispatcher(): void {
    const { world } = this;
    const process = new SimProcess(world, `dispatcher-${++this.serial}`, {});
    const { dispatcher: configuration } = configurationsOf(this.upstream);
    const parts = { context: process.context, transport: this.network.transport(process), configuration };
    new Dispatcher({ ...parts, handlers: noHandlers, log: silentLog }).start().catch((error) => world.fail(error));
    this.dispatcher = process;
  }

  private startRunner(): void {
    const { world, upstream } = this;
    const process = new SimProcess(world, `runner-${++this.serial}`, {});
    const provider = new Provider();
    provider.attach(this.dial(process));
    const io = upstream.ioOf(process) as SourceIo;
    const runner = new SourceRunner(provider, silentLog, { clock: world.clock, timers: process.timers, io });
    runner.update(structuredClone(configurationsOf(upstream).runner.sources!));
    this.running = { process, runner };
  }

  private dial(process: SimProcess): Connection {
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses: [ADDRESS], log: silentLog });
  }
}

/** Runs one seed of one kind of table. The same arguments always give the same run. */
export async function simulateTable(
  kind: TableKind,
  seed: number,
  situation: Situation = {},
  print?: (line: string) => void,
): Promise<Outcome> {
  const world = new SimulatedRuntime(seed);
  world.print = print;
  world.drainsMicrotasks = true;
  const model = new Model(world);
  const upstream = isPolled(kind) ? new PolledList(model, kind) : new ChangeFeed(model, kind);
  world.trace(JSON.stringify(upstream.options));
  const restore = seedGlobals(world);
  try {
    await new Simulation(model, upstream).run(situation);
  } catch (error) {
    world.fail(error);
  } finally {
    restore();
  }
  // A run never returns to the event loop, where real timers and the test reporter wait.
  await new Promise(setImmediate);
  const { events, now: time, fingerprint, failure } = world;
  const { coverage } = model;
  return { seed, events, time, messages: coverage.get('live tables compared') ?? 0, fingerprint, failure, coverage };
}
