import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { SimProcess } from '../../support/simulated-runtime.js';
import { limits } from '../scenario.js';
import { Application } from './application.js';
import { QUERY_FAILED } from './declared-feed.js';
import { providerAddress } from './deployment.js';
import type { Claims, Reader } from './model.js';
import { ModelProvider } from './provider.js';
import { drawClaims, LARGE, SMALL } from './scenario.js';
import type { StreamSimulation } from './simulation.js';

/** Lifetime of the tokens that are issued while claims can change, in milliseconds. */
export const TOKEN_LIFE = 2000;
const LONG_TOKEN_LIFE = 3_600_000;

function connect(sim: StreamSimulation, process: SimProcess, all: string[], token: () => string): Connection {
  const addresses = all.length > 1 ? sim.world.dice.shuffle(all) : all;
  const transport = sim.network.transport(process);
  return new Connection({ context: process.context, transport, addresses, token, attempt: 300, log: silentLog });
}

/** A simulated provider process, across all its restarts. */
export class ProviderProcess {
  process!: SimProcess;
  handlers!: ModelProvider;

  constructor(
    private readonly sim: StreamSimulation,
    private readonly index: number,
  ) {
    this.start();
  }

  private start(): void {
    const { sim } = this;
    const { world, scenario } = sim;
    const process = new SimProcess(world, `provider-${this.index}`, limits);
    const provider = new Provider();
    provider.on('error', (error) => error.cause === QUERY_FAILED || world.fail(error));
    this.process = process;
    this.handlers = new ModelProvider(sim.stageOf(process), sim.sources, scenario.hasStaleAfter, scenario.style);
    this.handlers.serve(provider);
    sim.market?.serve(provider, { index: this.index, process });
    if (scenario.hasStaticProviders) {
      const listening = sim.network
        .transport(process)
        .listen(providerAddress(this.index), provider.host(process.context));
      listening.catch((error) => world.fail(error));
      return;
    }
    const addresses = sim.deployment.addresses(0);
    const token = () => sim.deployment.issue(process.name, 'provider');
    // The providers of a market or a merged stream connect everywhere, because a stream has only those of its owner node.
    const isEverywhere = sim.market !== undefined || scenario.sendHandler === 'all';
    const [first, ...others] = isEverywhere ? addresses.map((address) => [address]) : [addresses];
    provider.attach(connect(sim, process, first!, token));
    for (const other of others) provider.offerAt(connect(sim, process, other, token));
  }

  crash(downtime: number): void {
    const { process, handlers, sim } = this;
    if (!process.alive) return;
    process.kill();
    handlers.setResponsive(false);
    for (const feed of handlers.feeds) feed.crashed();
    sim.world.later(downtime, () => this.start());
  }

  pause(time: number): void {
    const { process, handlers, sim } = this;
    if (!process.alive || process.paused) return;
    process.pause();
    handlers.setResponsive(false);
    sim.world.later(time, () => {
      if (process.alive) handlers.setResponsive(true);
      process.resume();
    });
  }
}

/** A simulated subscriber process. All visitors authenticate as the same user. */
export class User {
  readonly process: SimProcess;
  readonly application: Application;
  /** The claims of the next token. */
  claims: Claims;

  constructor(
    private readonly sim: StreamSimulation,
    readonly reader: Reader,
    private readonly role: 'user' | 'visitor',
  ) {
    const { world } = sim;
    const receiveWindow = reader.isSlow && world.dice.chance(0.8) ? SMALL : LARGE;
    world.trace(`${reader.name} connects to tier ${reader.tier}, slow: ${reader.isSlow}, window: ${receiveWindow}`);
    this.claims = drawClaims(world.dice);
    this.process = new SimProcess(world, reader.name, { ...limits, receiveWindow });
    if (sim.scenario.hasPages && world.dice.chance(0.8)) {
      const speed = reader.isSlow ? world.dice.pick([2, 20, 20]) : Infinity;
      sim.network.pages.set(this.process, speed);
      // At the lowest speed, the renewal of a short-lived token can come too late.
      if (speed === 2) sim.model.disturb('slow link');
      if (reader.isSlow) sim.model.count('slow links');
    }
    const client = new Client(connect(sim, this.process, sim.deployment.addresses(reader.tier), () => this.token()));
    client.on('error', (error) => world.fail(error));
    this.application = new Application(sim.stageOf(this.process), reader, client);
    if (reader.isSlow) this.application.delay = world.dice.pick([10, 60, 200]);
  }

  private token(): string {
    const { sim, reader, claims } = this;
    const expires = !sim.isCalm && sim.scenario.troubles.includes('claims');
    const until = sim.world.now + (expires ? TOKEN_LIFE : LONG_TOKEN_LIFE);
    sim.world.trace(`${reader.name} gets a token for ${claims.desk} ${claims.keys}`);
    reader.tokens.push({ ...claims, until: until + 1 });
    return sim.deployment.issue(this.role === 'visitor' ? 'user-visitor' : reader.name, this.role, claims, until);
  }

  /** Closes the client, or kills its process, in which case the operating system closes its connection. */
  depart(isGraceful: boolean): void {
    const { sim, process, application } = this;
    sim.world.trace(`${process.name} ${isGraceful ? 'closes' : 'is killed'}`);
    sim.users.delete(this);
    application.leave();
    if (isGraceful) void application.client.close().then(() => process.kill());
    else {
      for (const wire of [...sim.network.wires]) if (wire.dialler === process) sim.network.break(wire, 1);
      process.kill();
    }
  }
}
