import assert from 'node:assert/strict';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { TestMember } from '../cluster/fixtures.js';
import { NatsServer } from './nats-server.js';
import { freePort, ProcessSystem, type ProviderProcess } from './process-system.js';
import { until } from './wait.js';
import { type Seen, watch } from './watch.js';

type ClusterInput = NonNullable<ConfigurationInput['cluster']>;

export interface NodeRow {
  readonly node: string;
  readonly state: string;
  readonly address: string;
  readonly upstreams: number;
  readonly behind: boolean;
  readonly differs: boolean;
}

interface ProcessClusterOptions {
  readonly nodes?: readonly string[];
  readonly service?: Partial<ConfigurationInput['services'][number]>;
  readonly cluster?: Partial<ClusterInput>;
  /** Additional configuration for every node. Its services are added after the default provider's service. */
  readonly more?: Partial<Omit<ConfigurationInput, 'listen'>>;
  /** Interval between the provider's responses to each subscription, in milliseconds. Default: 100. */
  readonly every?: number;
  /** Whether nodes connect to each other directly instead of through NATS. */
  readonly direct?: boolean;
  /** An existing NATS server to use. By default, the cluster starts a server. */
  readonly nats?: NatsServer;
  /** `USER:PASSWORD` for the NATS server. */
  readonly login?: string;
}

/** Timeout for cluster tests, in milliseconds. Several dispatchers on a busy machine are slow. */
export const LIMIT = 60_000;
/** Value of a lease's `share` once the node has fully joined. */
export const FULL_SHARE = 8;

/** Dispatcher processes that form a cluster, with one NATS server and one static provider that all nodes use. */
export class ProcessCluster implements AsyncDisposable {
  readonly nodes = new Map<string, ProcessSystem>();
  provider!: ProviderProcess;
  /** Lease store client that reads the leases without holding a lease. */
  private readonly observer: TestMember;

  private constructor(
    readonly nats: NatsServer,
    private readonly bind: string,
    private readonly options: ProcessClusterOptions,
  ) {
    this.observer = new TestMember(this.natsUrl, 'observer');
  }

  private get natsUrl(): string {
    const { login } = this.options;
    return login === undefined ? this.nats.url : this.nats.url.replace('//', `//${login}@`);
  }

  static async start(options: ProcessClusterOptions = {}): Promise<ProcessCluster> {
    const system = new ProcessCluster(
      options.nats ?? (await NatsServer.start()),
      `tcp://127.0.0.1:${await freePort()}`,
      options,
    );
    try {
      const names = options.nodes ?? ['a', 'b', 'c'];
      await Promise.all(names.map((node) => system.add(node)));
      system.provider = await system
        .node(names[0]!)
        .provider({ 1: { every: options.every ?? 100 } }, { bind: system.bind, limits: {} });
      await system.settled();
    } catch (error) {
      await system[Symbol.asyncDispose]();
      throw error;
    }
    return system;
  }

  /** Starts an additional node. */
  async add(node: string, more: Partial<ClusterInput> = {}): Promise<ProcessSystem> {
    const address = `tcp://127.0.0.1:${await freePort()}`;
    const { service, cluster, direct } = this.options;
    const system = await ProcessSystem.start({
      // Use the default heartbeat and lease. With shorter values, nodes on a busy machine are considered lost.
      session: {},
      ...this.options.more,
      listen: [address],
      cluster: {
        name: 'test',
        node,
        nats: [this.natsUrl],
        ...(direct === true && { address }),
        ...cluster,
        ...more,
      },
      services: [
        { code: 1, providers: [this.bind], keep: 'last', linger: '10s', ...service },
        ...(this.options.more?.services ?? []),
      ],
    });
    this.nodes.set(node, system);
    return system;
  }

  node(name: string): ProcessSystem {
    return this.nodes.get(name)!;
  }

  /** Returns the addresses of all nodes, starting with the node `first`. */
  addresses(first: string): string[] {
    return [...new Set([first, ...[...this.nodes.keys()].sort()])].map((name) => this.node(name).address);
  }

  /** Returns the current cluster members as one node sees them. */
  async view(name: string): Promise<readonly NodeRow[]> {
    const rows = await this.node(name).list<NodeRow>('nodes');
    return rows.filter(({ state }) => state !== 'left' && state !== 'lost').sort((a, b) => (a.node < b.node ? -1 : 1));
  }

  /**
   * Waits until exactly the named nodes see each other, reach the provider, and own their full share of the streams.
   */
  async settled(names = [...this.nodes.keys()]): Promise<void> {
    const { leases } = this.observer;
    const hasJoined = (name: string) => {
      const { lease } = leases.get(name) ?? {};
      return lease?.share === FULL_SHARE && lease.codes.length > 0 && lease.silent.length === 0;
    };
    const agrees = async (name: string) => {
      const nodes = await this.view(name);
      return nodes.length === names.length && nodes.every(({ state, behind }) => state === 'up' && !behind);
    };
    const isSettled = async () =>
      leases.size === names.length && names.every(hasJoined) && (await Promise.all(names.map(agrees))).every(Boolean);
    await until(isSettled, `${names} see each other`, LIMIT);
  }

  /** Subscribes to `count` distinct streams on a node and waits until every stream delivers. */
  async subscribe(name: string, count: number): Promise<readonly Seen[]> {
    const client = await this.node(name).client();
    const seen = Array.from({ length: count }, (_, id) => watch(client.subscribe(1, { params: { id } })));
    await flowing(seen, `all streams deliver on ${name}`);
    return seen;
  }

  /**
   * Waits until the provider has `count` active subscriptions, and checks that no stream ever had two at once. Returns
   * the total number of subscriptions started.
   */
  async upstreamCount(count: number): Promise<number> {
    await until(
      async () => (await this.provider.counts()).active === count,
      `the provider has ${count} subscriptions`,
      LIMIT,
    );
    const { startedCount, doubled } = await this.provider.report();
    assert.deepEqual(doubled, [], 'duplicate upstream subscriptions');
    return startedCount;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node[Symbol.asyncDispose]()));
    await this.observer[Symbol.asyncDispose]();
    await this.nats[Symbol.asyncDispose]();
  }
}

/** Waits until every subscription has received another message. */
export async function flowing(seen: readonly Pick<Seen, 'count'>[], what: string): Promise<void> {
  const before = seen.map(({ count }) => count);
  await until(() => seen.every(({ count }, index) => count > before[index]!), what, LIMIT);
}

/** Counts the subscriptions that have been stale at some point. */
export const staleOf = (seen: readonly Seen[]): number =>
  seen.filter(({ statuses }) => statuses.some((status) => status.startsWith('stale'))).length;
