import { Dispatcher } from '@trunkline/dispatcher';
import { type Log, silentLog } from '@trunkline/proto/internal';
import type { Claims, CredentialTools } from '../../../../dispatcher/dist/access/access.js';
import { joinCluster } from '../../../../dispatcher/dist/join-cluster.js';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { SimProcess, type SimulatedRuntime } from '../../support/simulated-runtime.js';
import { DATE } from '../access.js';
import { noHandlers } from '../dispatcher-process.js';
import { LeaseLog } from '../lease-log.js';
import type { Network } from '../network.js';
import { limits } from '../scenario.js';
import { marketServices } from './market/scenario.js';
import { type Options, rolesOf, type Scenario, servicesOf, TOPOLOGIES } from './scenario.js';

export const LEASE = 4000;

export const providerAddress = (index: number) => `tcp://127.0.0.1:730${index}`;

/** One dispatcher across all its restarts. */
export interface Host {
  readonly name: string;
  readonly address: string;
  readonly tier: number;
  process: SimProcess;
  dispatcher: Dispatcher;
  isRestarting: boolean;
}

/** The dispatchers of a run, and the identity provider that they trust. */
export class Deployment {
  readonly hosts: Host[] = [];
  readonly tiers: Options[];
  private readonly leases: LeaseLog | undefined;
  private readonly issued: Claims[] = [];
  private readonly relayToken = this.issue('relay', 'relay');
  private readonly credentials: CredentialTools = {
    sha256: (text) => text,
    keyText: () => '',
    hasKey: () => false,
    verify: async (token) => this.issued[Number(token.split('.')[1])]!,
  };

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly network: Network,
    private readonly scenario: Scenario,
  ) {
    this.tiers = [...scenario.tiers];
    this.leases = TOPOLOGIES[scenario.topology].nodes > 1 ? new LeaseLog(world, world.dice.pick([2, 20])) : undefined;
    for (const tier of this.tiers.keys()) {
      for (const [index, address] of this.addresses(tier).entries()) {
        const place = { name: `dispatcher-${tier}${'abc'[index]}`, address, tier };
        this.hosts.push({ ...place, ...this.launch(place) });
      }
    }
  }

  addresses(tier: number): string[] {
    const length = tier === 0 ? TOPOLOGIES[this.scenario.topology].nodes : 1;
    return Array.from({ length }, (_, index) => `tcp://127.0.0.1:74${tier}${index}`);
  }

  /** Returns a token. `until` is its expiry in virtual time. */
  issue(name: string, role: string, claims: object = {}, until?: number): string {
    const expires = until === undefined ? undefined : DATE + until;
    return `eyJ.${this.issued.push({ name, role, expires, readAll: () => ({ sub: name, ...claims }) }) - 1}.${name}`;
  }

  private configuration({ address, tier }: Pick<Host, 'address' | 'tier'>) {
    const { scenario } = this;
    const options = this.tiers[tier]!;
    const statics = Array.from({ length: scenario.providers }, (_, index) => providerAddress(index));
    const services =
      tier === 0
        ? servicesOf(options, scenario.hasStaticProviders ? statics : 'dynamic', scenario.sendHandler)
        : servicesOf(
            options,
            this.addresses(tier - 1).map((upstream) => relayTo(upstream, { token: this.relayToken })),
          );
    if (scenario.market !== undefined) services.push(...marketServices(scenario.market, tier, services[0]!));
    const { outbox, receiveWindow } = options;
    return configure(services, {
      listen: [address],
      drain: '500ms',
      session: { outbox, receiveWindow, heartbeat: '1s', patience: `${scenario.patience}ms` },
      // The simulated credentials never fetch this URL.
      access: { roles: rolesOf(options), jwt: { jwksUrl: 'https://127.0.0.1/keys', clockTolerance: '1ms' } },
    });
  }

  private launch(
    place: Pick<Host, 'name' | 'address' | 'tier'>,
  ): Pick<Host, 'process' | 'dispatcher' | 'isRestarting'> {
    const { world, leases } = this;
    const { name, address, tier } = place;
    const configuration = this.configuration(place);
    const { receiveWindow, patience = 0 } = configuration.session;
    const process = new SimProcess(world, name, { ...limits, receiveWindow, patience });
    const log: Log = {
      ...silentLog,
      error: (fields, message) => world.fail(new Error(`${name}: ${message}: ${JSON.stringify(fields)}`)),
    };
    const members = tier === 0 ? leases?.members(name, process) : undefined;
    const node = { node: name, version: '1', listen: [], addresses: [address], lease: LEASE, grace: 1000 };
    const dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration,
      handlers: noHandlers,
      log,
      date: () => DATE + world.now,
      credentials: this.credentials,
      ...(members && { joinCluster, cluster: { ...node, members, alone: 'stop' as const } }),
    });
    dispatcher.start().catch((error) => world.fail(error));
    return { process, dispatcher, isRestarting: false };
  }

  /** Kills a dispatcher, or shuts it down gracefully, and starts it again `downtime` ms later. */
  restart(host: Host, isGraceful: boolean, downtime: number): void {
    const { world } = this;
    const { process, dispatcher } = host;
    if (host.isRestarting) return;
    host.isRestarting = true;
    const kill = () => {
      process.kill();
      world.later(downtime, () => {
        world.trace(`${host.name} starts`);
        Object.assign(host, this.launch(host));
      });
    };
    if (isGraceful) dispatcher.stop().then(kill, (error) => world.fail(error));
    else kill();
  }

  /** Reloads each dispatcher of a tier at some time within `within` ms. */
  reload(tier: number, options: Options, within: number): void {
    const { world } = this;
    this.tiers[tier] = options;
    for (const host of this.hosts.filter((each) => each.tier === tier)) {
      const { process, dispatcher } = host;
      const reload = () => {
        if (!host.isRestarting) dispatcher.reload(this.configuration(host), noHandlers);
      };
      world.later(world.dice.between(0, within), reload, process);
    }
  }

  /** Describes the first thing that a dispatcher still holds for subscribers. */
  leftover(): string | undefined {
    for (const { name, dispatcher } of this.hosts) {
      const { registry, core, peers } = dispatcher;
      const counts = {
        streams: registry.streamCount,
        lines: core.lines.size,
        filters: core.filters.size,
        sessions: [...peers.values()].filter(({ principal }) => principal.name.startsWith('user')).length,
        'retained bytes': core.memory.retained.bytes,
        'bytes for deltas': core.deltas.bytes,
      };
      for (const [what, count] of Object.entries(counts)) if (count !== 0) return `${name} has ${count} ${what}`;
    }
    return undefined;
  }
}
