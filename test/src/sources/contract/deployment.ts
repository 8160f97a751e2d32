import { type Configuration, Dispatcher, type SourcesDefinition } from '@trunkline/dispatcher/internal';
import { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { Connection, type Log, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { DATE } from '../../sim/access.js';
import { Network } from '../../sim/network.js';
import { ADDRESS, configure, noHandlers } from '../../support/memory-dispatcher.js';
import { SimProcess } from '../../support/simulated-runtime.js';
import { configurationOf, type Settings } from './configuration.js';
import type { Stage } from './stage.js';
import type { Upstream } from './upstream/upstream.js';

/** Time after which a runner that was told to stop is killed, in ms. */
const STOP_WITHIN = 8000;
const NO_TAP = { sent() {}, delivered() {}, damaged() {} };

interface Parsed {
  readonly dispatcher: Configuration;
  readonly runner: SourcesDefinition;
}

/** Validation takes longer than a short run, so each configuration is parsed once. */
const parsed = new Map<string, Parsed>();

/** One runner across all its restarts. */
export interface Host {
  readonly name: string;
  readonly hasRoute: boolean;
  /** Undefined while the runner is down or stopping. */
  running: { readonly process: SimProcess; readonly runner: SourceRunner } | undefined;
}

/** A dispatcher and its runners, which connect to it as `trunkline sources` does. */
export class Deployment {
  readonly hosts: Host[];
  settings: Settings = { isNarrow: false, hasNewKey: false, hasNewLimit: false };
  private readonly network: Network;
  private readonly dispatcher: Dispatcher;
  private starts = 0;

  constructor(
    private readonly stage: Stage,
    private readonly upstream: Upstream,
  ) {
    const { world, scenario } = stage;
    this.network = new Network(world, { delay: 1, jitter: 3, redial: 100 }, NO_TAP);
    const process = new SimProcess(world, 'dispatcher', { patience: 60_000 });
    this.dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration: this.configuration().dispatcher,
      handlers: noHandlers,
      log: this.logOf(process),
      date: () => DATE + world.now,
    });
    this.dispatcher.sourceRunners.records.storeIn({
      read: () => [],
      readTrial: () => undefined,
      write: async () => {},
    });
    this.dispatcher.start().catch((error) => world.fail(error));
    this.hosts = scenario.routes.map((hasRoute, at) => ({ name: `runner-${'xy'[at]}`, hasRoute, running: undefined }));
    for (const [at, host] of this.hosts.entries()) world.later(100 * at, () => this.start(host));
  }

  connectClient(): Client {
    const client = new Client(this.dial(new SimProcess(this.stage.world, 'client', {})));
    client.on('error', (error) => this.stage.world.fail(error));
    return client;
  }

  reload(settings: Settings): void {
    const { world } = this.stage;
    world.trace(`RELOAD ${JSON.stringify(settings)}`);
    this.settings = settings;
    const { dispatcher, runner } = this.configuration();
    this.dispatcher.reload(dispatcher, noHandlers);
    for (const { running } of this.hosts) {
      if (running !== undefined) world.later(0, () => running.runner.update(structuredClone(runner)), running.process);
    }
  }

  /** Stops or kills a runner, and starts it again `downtime` ms later. */
  restart(host: Host, isOrderly: boolean, downtime: number): void {
    const { world } = this.stage;
    const { process, runner } = host.running!;
    world.trace(`${isOrderly ? 'STOP' : 'KILL'} ${process.name}`);
    host.running = undefined;
    const kill = () => {
      if (!process.alive) return;
      process.kill();
      world.later(downtime, () => this.start(host));
    };
    if (isOrderly) {
      runner.close().then(kill, (error) => world.fail(error));
      world.later(STOP_WITHIN, kill);
    } else {
      this.upstream.interrupted(process);
      kill();
    }
  }

  freeze(host: Host, duration: number): void {
    const { world } = this.stage;
    const { process } = host.running!;
    world.trace(`FREEZE ${process.name} for ${duration} ms`);
    this.upstream.interrupted(process);
    process.pause();
    world.later(duration, () => process.resume());
  }

  private start(host: Host): void {
    const { world } = this.stage;
    const process = new SimProcess(world, `${host.name}${++this.starts}`, {});
    world.trace(`START ${process.name}${host.hasRoute ? '' : ' without a route'}`);
    const provider = new Provider();
    provider.attach(this.dial(process));
    const simulated = { clock: world.clock, timers: process.timers, io: this.upstream.ioOf(process, host.hasRoute) };
    const runner = new SourceRunner(provider, this.logOf(process), simulated);
    runner.update(structuredClone(this.configuration().runner));
    host.running = { process, runner };
  }

  private dial(process: SimProcess): Connection {
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses: [ADDRESS], log: silentLog });
  }

  private logOf({ name }: SimProcess): Log {
    const { world } = this.stage;
    const note = (fields: object, message: string) =>
      world.print?.(`        ${name}: ${message} ${JSON.stringify(fields)}`);
    return { debug() {}, info: note, warn: note, error: note };
  }

  private configuration(): Parsed {
    const { sources, service } = configurationOf(this.stage.scenario, this.settings);
    const text = JSON.stringify([sources, service]);
    const both = parsed.get(text) ?? {
      dispatcher: configure([{ ...service, providers: 'dynamic' }], { sources, dataDirectory: 'data' }),
      runner: configure([service], { sources, dataDirectory: 'data' }).sources!,
    };
    parsed.set(text, both);
    return both;
  }
}
