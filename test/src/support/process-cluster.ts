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

interface ClusterWorldOptions {
  readonly nodes?: readonly string[];
  readonly service?: Partial<ConfigurationInput['services'][number]>;
  readonly cluster?: Partial<ClusterInput>;
  /** Further parts of each node's configuration; its services come behind the one that the provider has. */
  readonly more?: Partial<Omit<ConfigurationInput, 'listen'>>;
  /** The provider responds so often, ms. */
  readonly every?: number;
  /** Nodes reach each other without NATS, too. */
  readonly direct?: boolean;
  /** A server that is there; otherwise there is one of its own. */
  readonly nats?: NatsServer;
}

/** On a busy machine several dispatchers take their time, ms. */
export const LIMIT = 60_000;
/** Parts of what would be its own that a node has when it has joined. */
const WHOLE_SHARE = 8;

/** Dispatchers with one NATS server and one provider that all of them dial, each in a process of its own. */
export class ProcessCluster implements AsyncDisposable {
  readonly nodes = new Map<string, ProcessSystem>();
  provider!: ProviderProcess;
  /** Reads the leases, and has none. */
  private readonly observer: TestMember;

  private constructor(
    readonly nats: NatsServer,
    private readonly bind: string,
    private readonly options: ClusterWorldOptions,
  ) {
    this.observer = new TestMember(nats, 'observer');
  }

  static async start(options: ClusterWorldOptions = {}): Promise<ProcessCluster> {
    const world = new ProcessCluster(
      options.nats ?? (await NatsServer.start()),
      `tcp://127.0.0.1:${await freePort()}`,
      options,
    );
    try {
      const names = options.nodes ?? ['a', 'b', 'c'];
      await Promise.all(names.map((node) => world.add(node)));
      world.provider = await world
        .node(names[0]!)
        .provider({ 1: { every: options.every ?? 20 } }, { bind: world.bind, limits: {} });
      await world.settled();
    } catch (error) {
      await world[Symbol.asyncDispose]();
      throw error;
    }
    return world;
  }

  /** Starts one more node. */
  async add(node: string, more: Partial<ClusterInput> = {}): Promise<ProcessSystem> {
    const address = `tcp://127.0.0.1:${await freePort()}`;
    const { service, cluster, direct } = this.options;
    const world = await ProcessSystem.start({
      // heartbeat and lease are the defaults: with shorter ones a node on a busy machine is taken for lost
      session: {},
      ...this.options.more,
      listen: [address],
      cluster: {
        name: 'test',
        node,
        nats: [this.nats.url],
        ...(direct === true && { address }),
        ...cluster,
        ...more,
      },
      services: [
        { code: 1, providers: [this.bind], keep: 'last', linger: '10s', ...service },
        ...(this.options.more?.services ?? []),
      ],
    });
    this.nodes.set(node, world);
    return world;
  }

  node(name: string): ProcessSystem {
    return this.nodes.get(name)!;
  }

  /** Of all nodes, this one first. */
  addresses(first: string): string[] {
    return [...new Set([first, ...[...this.nodes.keys()].sort()])].map((name) => this.node(name).address);
  }

  /** The members, as a node sees them. */
  async view(name: string): Promise<readonly NodeRow[]> {
    const rows = await this.node(name).list<NodeRow>('nodes');
    return rows.filter(({ state }) => state !== 'left' && state !== 'lost').sort((a, b) => (a.node < b.node ? -1 : 1));
  }

  /** Waits until exactly these nodes see each other, and each hears the provider and has its whole part. */
  async settled(names = [...this.nodes.keys()]): Promise<void> {
    const { leases } = this.observer;
    const isWhole = (name: string) => {
      const { lease } = leases.get(name) ?? {};
      return lease?.share === WHOLE_SHARE && lease.codes.length > 0 && lease.silent.length === 0;
    };
    const agrees = async (name: string) => {
      const nodes = await this.view(name);
      return nodes.length === names.length && nodes.every(({ state, behind }) => state === 'up' && !behind);
    };
    const isSettled = async () =>
      leases.size === names.length && names.every(isWhole) && (await Promise.all(names.map(agrees))).every(Boolean);
    await until(isSettled, `${names} see each other`, LIMIT);
  }

  /** Subscribes to requests 0 to `count` - 1 at a node, and waits until all are answered. */
  async subscribe(name: string, count: number): Promise<readonly Seen[]> {
    const client = await this.node(name).client();
    const seen = Array.from({ length: count }, (_, id) => watch(client.subscribe(1, { params: { id } })));
    await flowing(seen, `all flow at ${name}`);
    return seen;
  }

  /** Waits until the provider is asked for so many requests, and checks that none was ever asked for twice at a time. */
  async asked(count: number): Promise<number> {
    await until(async () => (await this.provider.counts()).active === count, `${count} are asked for`, LIMIT);
    const { startedCount, doubled } = await this.provider.report();
    assert.deepEqual(doubled, [], 'asked for while they ran already');
    return startedCount;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node[Symbol.asyncDispose]()));
    await this.observer[Symbol.asyncDispose]();
    await this.nats[Symbol.asyncDispose]();
  }
}

/** Waits until each has got another message. */
export async function flowing(seen: readonly Seen[], what: string): Promise<void> {
  const before = seen.map(({ count }) => count);
  await until(() => seen.every(({ count }, index) => count > before[index]!), what, LIMIT);
}

/** How many were told that they are stale. */
export const staleOf = (seen: readonly Seen[]): number =>
  seen.filter(({ statuses }) => statuses.some((status) => status.startsWith('stale'))).length;
