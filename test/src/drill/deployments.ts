// The machines of each deployment, and what stops working when one of them or a link is down.
import { AREAS, type Area } from './app/settings.js';

/**
 * A machine, `dispatchers` or `NATS servers` for all of a kind, or a name that is resolved for each event: `provider`
 * for the busier one, `home`, and `node`, `worker` or `NATS` for a random one other than the home. Behind a
 * frontend, `NATS` is the server through which the home renews its lease.
 */
export type Target = string;

export interface Deployment {
  readonly dispatchers: readonly string[];
  readonly areas: readonly Area[];
  /** Leaves out the workloads of the other areas, except those that the events need. */
  readonly only?: Area;
  /** The value of `cluster.home`, if the dispatchers form a cluster. */
  readonly home?: string | readonly string[];
  /** Whether the machines have DNS names, and HTTP and NATS are behind load balancers. */
  readonly hasPlatform?: boolean;
  /** The areas that have no working path without each target. */
  readonly targets: Readonly<Record<Target, readonly Area[]>>;
  /** Each kind of link, and the areas that have no working path without it. A reset happens at its first end. */
  readonly links: readonly (readonly [Target, Target, readonly Area[]])[];
}

export const PROVIDERS = ['provider1', 'provider2'];
export const WORKERS = ['worker1', 'worker2'];
export const NATS_SERVERS = ['nats1', 'nats2', 'nats3'];
export const CENTRALS = ['central1', 'central2'];
/** An edge that relays all services with one range and `"keep": "last"`. Only readers of trades use it. */
export const RANGE_EDGE = 'edge2';
export const SPARE_NODE = 'node4';
export const NAME_SERVER = 'dns';
export const NATS_FRONTEND = 'frontend';
/** Runs on the machine of the clients, so that a fault of their link to a node also hits their HTTP requests. */
export const BALANCER = 'balancer';
/** The HTTP clients that overload a thin link, and the HAProxy on their machine. */
export const CROWD = 'crowd';
export const CROWD_BALANCER = 'crowd-balancer';
const NODES = ['node1', 'node2', 'node3'];

const TARGETS = { provider: [], plant: ['plant'], upstream: ['sources'] } as const;
const LINKS = [
  ['provider', 'dispatchers', []],
  ['dispatchers', 'plant', ['plant']],
  ['upstream', 'dispatchers', ['sources']],
] as const;

const cluster = (home: string | readonly string[], withoutHome: readonly Area[]): Deployment => ({
  dispatchers: NODES,
  areas: AREAS,
  home,
  targets: { ...TARGETS, worker: [], home: withoutHome, node: [], NATS: [] },
  links: [
    ...LINKS,
    ['clients', 'node', []],
    ['worker', 'dispatchers', []],
    ['node', 'home', []],
    // A page stays at a node that is cut off, which serves no pushed streams (cluster.md).
    ['home', 'NATS servers', [...withoutHome, 'push']],
    ['NATS', 'NATS servers', []],
  ],
});

export const DEPLOYMENTS: Readonly<Record<string, Deployment>> = {
  single: {
    dispatchers: ['dispatcher'],
    areas: AREAS,
    targets: { ...TARGETS, worker: [], dispatcher: AREAS },
    links: [...LINKS, ['clients', 'dispatcher', AREAS], ['worker', 'dispatcher', []]],
  },
  relay: {
    dispatchers: [...CENTRALS, 'edge', RANGE_EDGE],
    // An edge has no queues, and cannot authorize.
    areas: AREAS.filter((area) => !area.startsWith('queues') && area !== 'teams'),
    targets: { ...TARGETS, edge: AREAS, central1: ['push'], central2: [] },
    // The providers stay with a central dispatcher that only the edge has lost.
    links: [
      ...LINKS,
      ['clients', 'edge', AREAS],
      ['edge', 'dispatchers', AREAS],
      ['central1', 'edge', AREAS],
      ['clients', RANGE_EDGE, ['streams']],
      [RANGE_EDGE, 'dispatchers', ['streams']],
    ],
  },
  replicated: { ...cluster(NODES, []), hasPlatform: true },
  'fixed-home': cluster(NODES[0]!, ['queues']),
};
