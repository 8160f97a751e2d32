import { type Configuration, Dispatcher } from '@trunkline/dispatcher/internal';
import { Connection, type Log, type SessionLimits, silentLog } from '@trunkline/proto/internal';
import type { CredentialTools } from '../../../dispatcher/dist/access/access.js';
import { joinCluster } from '../../../dispatcher/dist/join-cluster.js';

import { SimProcess, type SimulatedRuntime } from '../support/simulated-runtime.js';
import { DATE } from './access.js';
import { noHandlers } from './dispatcher-process.js';
import { LeaseLog } from './lease-log.js';
import type { Network } from './network.js';

/** The number of dispatchers to which providers connect, and the number of relays in a chain in front of them. */
export const TOPOLOGIES = {
  single: { nodes: 1, relays: 0 },
  relay: { nodes: 1, relays: 1 },
  chain: { nodes: 1, relays: 2 },
  cluster: { nodes: 3, relays: 0 },
  'relay and cluster': { nodes: 2, relays: 1 },
} as const;
export type Topology = keyof typeof TOPOLOGIES;

export const LEASE = 4000;

export interface Place {
  readonly name: string;
  readonly address: string;
  readonly tier: number;
}

/** One dispatcher across all its restarts. */
export interface Host extends Place {
  process: SimProcess;
  dispatcher: Dispatcher;
  isRestarting: boolean;
}

export interface TierSetup {
  readonly topology: Topology;
  readonly limits: Partial<SessionLimits>;
  readonly credentials?: CredentialTools;
  configuration(place: Place): Configuration;
}

export function addressesOf(topology: Topology, tier: number): string[] {
  const length = tier === 0 ? TOPOLOGIES[topology].nodes : 1;
  return Array.from({ length }, (_, index) => `tcp://127.0.0.1:74${tier}${index}`);
}

/** The dispatchers of a topology. Providers connect to tier 0, and each further tier relays the previous one. */
export class Tiers {
  readonly hosts: Host[] = [];
  private readonly leases: LeaseLog | undefined;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly network: Network,
    private readonly setup: TierSetup,
  ) {
    const { nodes, relays } = TOPOLOGIES[setup.topology];
    this.leases = nodes > 1 ? new LeaseLog(world, world.dice.pick([2, 20])) : undefined;
    for (let tier = 0; tier <= relays; tier++) {
      for (const [index, address] of addressesOf(setup.topology, tier).entries()) {
        const place = { name: `dispatcher-${tier}${'abc'[index]}`, address, tier };
        this.hosts.push({ ...place, ...this.launch(place) });
      }
    }
  }

  get topology(): Topology {
    return this.setup.topology;
  }

  /** Connects a client to one of the addresses. */
  connect(process: SimProcess, all: string[]): Connection {
    const addresses = all.length > 1 ? this.world.dice.shuffle(all) : all;
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses, log: silentLog });
  }

  private launch(place: Place): Omit<Host, keyof Place> {
    const { world, leases } = this;
    const { name, address, tier } = place;
    const { limits, credentials } = this.setup;
    const configuration = this.setup.configuration(place);
    const { receiveWindow, patience = 0 } = configuration.session;
    const process = new SimProcess(world, name, { ...limits, receiveWindow, patience });
    const log: Log = {
      ...silentLog,
      error: (fields, message) => world.fail(new Error(`${name}: ${message}: ${JSON.stringify(fields)}`)),
    };
    const members = tier === 0 ? leases?.members(name, process) : undefined;
    const node = {
      node: name,
      version: '1',
      listen: [],
      addresses: [address],
      lease: LEASE,
      grace: 1000,
      maxLinkDelay: 2000,
    };
    const dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration,
      handlers: noHandlers,
      log,
      date: () => DATE + world.now,
      ...(credentials && { credentials }),
      ...(members && { joinCluster, cluster: { ...node, members, claims: members.claims, alone: 'stop' as const } }),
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
  reload(tier: number, within: number): void {
    const { world } = this;
    for (const host of this.hosts.filter((each) => each.tier === tier)) {
      const { process, dispatcher } = host;
      const reload = () => {
        if (!host.isRestarting) dispatcher.reload(this.setup.configuration(host), noHandlers);
      };
      world.later(world.dice.between(0, within), reload, process);
    }
  }
}
