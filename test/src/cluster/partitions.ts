// Network partitions between three nodes, three NATS servers and a provider, each in its own network namespace.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { NATS_AUTHORIZATION, NatsServer, withLogin } from '../support/nats-server.js';
import type { NodeRow } from '../support/process-cluster.js';
import { ProcessSystem, ProviderProcess } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { Hosts } from './hosts.js';
import { Witness } from './witness.js';

const NODES = ['a', 'b', 'c'];
const TOKEN = 'the-token-of-the-provider';
const SERVERS = ['n1', 'n2', 'n3'];
const REQUESTS = 30;
const LIMIT = 90_000;

/** The `nodes` view of each node, by viewing node and then by viewed node. */
type Views = Readonly<Record<string, Readonly<Record<string, (NodeRow & { share: number }) | undefined>>>>;

/** One server's view of a JetStream Raft group. Only the leader reports the state of the replicas. */
interface ServerGroup {
  readonly leader?: string;
  readonly replicas?: readonly { readonly current: boolean }[];
}

interface JetStreamState {
  readonly meta_cluster?: ServerGroup;
  readonly account_details?: readonly { readonly stream_detail?: readonly { readonly cluster?: ServerGroup }[] }[];
}

/**
 * Checks that all servers agree on the leader and that every replica is current.
 * @param views Each server's view of the Raft group.
 */
function isInSync(views: readonly (ServerGroup | undefined)[]): boolean {
  const leader = views[0]?.leader ?? '';
  const current = views[SERVERS.indexOf(leader)]?.replicas?.filter(({ current }) => current);
  return views.every((view) => view?.leader === leader) && current?.length === SERVERS.length - 1;
}

interface Partition {
  readonly name: string;
  /** Returns the hosts on the two sides of the partition. `server` is the NATS server that node a is connected to. */
  sides(server: string): readonly [readonly string[], readonly string[]];
  /** If set, only packets from the first side are dropped. */
  readonly oneWay?: true;
  /**
   * Checks whether the nodes have adapted to the partition. `hasMoved` is true if node a has switched to another NATS
   * server.
   */
  isDetected(views: Views, hasMoved: boolean): boolean;
  /** Nodes whose subscribers must keep receiving messages. Subscriptions on other nodes may be stale instead. */
  readonly served: readonly string[];
}

const allExcept = (server: string) => SERVERS.filter((other) => other !== server);
const isEvicted = ({ a, b, c }: Views) =>
  a!.a!.state !== 'up' && [b, c].every((view) => (view!.a?.state ?? 'lost') === 'lost');
const isComplete = (views: Views) =>
  NODES.every((at) =>
    NODES.map((node) => views[at]![node]).every((row) => row?.state === 'up' && row.share === 100 && !row.behind),
  );

export const partitions: readonly Partition[] = [
  {
    name: 'two nodes cannot reach each other',
    sides: () => [['a'], ['b']],
    isDetected: ({ a, b }) => a!.b?.address === 'nats:b' && b!.a?.address === 'nats:a',
    served: NODES,
  },
  { name: 'a node cannot reach NATS', sides: () => [['a'], SERVERS], isDetected: isEvicted, served: ['b', 'c'] },
  {
    name: 'a node cannot reach the provider',
    sides: () => [['a'], ['source']],
    isDetected: ({ a }) => a!.b!.upstreams + a!.c!.upstreams === REQUESTS,
    served: NODES,
  },
  {
    name: 'a node can send to NATS but receives nothing',
    sides: () => [SERVERS, ['a']],
    oneWay: true,
    isDetected: isEvicted,
    served: ['b', 'c'],
  },
  {
    name: 'a NATS server cannot reach the other servers',
    sides: (server) => [[server], allExcept(server)],
    isDetected: (views, hasMoved) => hasMoved && isComplete(views),
    served: NODES,
  },
  {
    name: 'a node and its NATS server can reach only the provider',
    sides: (server) => [
      ['a', server],
      ['b', 'c', ...allExcept(server)],
    ],
    isDetected: isEvicted,
    served: ['b', 'c'],
  },
];

/**
 * A cluster that can be partitioned. It uses `alone: "stop"`, so a stream must never have two upstream subscriptions.
 */
class PartitionedCluster implements AsyncDisposable {
  private readonly hosts = new Hosts([...NODES, ...SERVERS, 'source']);
  private readonly provider = new ProviderProcess({ execPath: this.hosts.program('source', process.execPath) });
  private readonly servers: NatsServer[] = [];
  private readonly nodes = new Map<string, ProcessSystem>();
  private readonly witnesses = new Map<string, Witness>();

  async start(): Promise<void> {
    const { hosts, provider } = this;
    const routes = SERVERS.map((name) => `nats://${hosts.ip(name)}:6222`);
    for (const name of SERVERS) {
      const more = `server_name: ${name}\n${NATS_AUTHORIZATION}\nhttp: "${hosts.ip(name)}:8222"\ncluster { name: test, listen: "${hosts.ip(name)}:6222", routes: [${routes}] }`;
      this.servers.push(
        await NatsServer.start(more, 4222, { ip: hosts.ip(name), program: hosts.program(name, 'nats-server') }),
      );
    }
    const bind = `tcp://${hosts.ip('source')}:7500`;
    await provider.call('open', { bind, token: TOKEN, limits: { heartbeat: 500 } });
    await provider.call('provide', 1, { every: 100 });
    await Promise.all(NODES.map((node) => this.add(node, bind)));
    await this.healed();
    for (const [node, system] of this.nodes) this.witnesses.set(node, new Witness(await system.client(), REQUESTS));
    await this.served(NODES);
  }

  private async add(node: string, source: string): Promise<void> {
    const address = `tcp://${this.hosts.ip(node)}:7400`;
    const cluster = {
      name: 'test',
      node,
      nats: this.servers.map(({ url }) => withLogin(url)),
      address,
      alone: 'stop' as const,
    };
    // The long patience keeps session timeouts from resolving a partition.
    const session = { heartbeat: '500ms', patience: '1h' };
    // The test connects through a Unix socket, which works across network namespaces.
    const listen = [`ipc://${join(this.hosts.folder, `${node}.socket`)}`, address];
    const access = { roles: { tester: { subscribe: [1], admin: ['view' as const] } }, anonymous: 'tester' };
    const system = await ProcessSystem.start(
      { listen, cluster, session, access, token: TOKEN, services: [{ code: 1, providers: [source], keep: 'last' }] },
      { running: false },
    );
    this.nodes.set(node, system);
    await system.startDispatcher({ execPath: this.hosts.program(node, process.execPath) });
  }

  private async until(condition: (views: Views) => boolean, what: string): Promise<void> {
    const views: Record<string, Views[string]> = {};
    const poll = async () => {
      for (const [name, system] of this.nodes) {
        views[name] = Object.fromEntries(
          (await system.list<NodeRow & { share: number }>('nodes')).map((row) => [row.node, row]),
        );
      }
      return condition(views);
    };
    await until(poll, what, LIMIT).catch((error: Error) => {
      const logs = [...this.nodes].map(([name, { dispatcher }]) => `${name}:\n${dispatcher.stderr.slice(-2500)}`);
      throw new Error([error.message, JSON.stringify(views), ...logs].join('\n'));
    });
  }

  private healed(): Promise<void> {
    const rows = (views: Views) => Object.values(views).flatMap((view) => Object.values(view));
    const isHealthy = (row: NodeRow | undefined) =>
      !row!.address.startsWith('nats:') && (this.witnesses.size === 0 || row!.upstreams > 0);
    return this.until(
      (views) => isComplete(views) && rows(views).every(isHealthy),
      'each node owns streams and has direct links',
    );
  }

  /**
   * Waits until all NATS servers have caught up. The nodes recover with only two servers, but the next partition would
   * then leave no majority.
   */
  private serversHealed(): Promise<void> {
    const urls = SERVERS.map((name) => `http://${this.hosts.ip(name)}:8222/jsz?accounts=true&streams=true`);
    const poll = async () => {
      const states = await this.hosts.read<JetStreamState>('source', urls);
      const leases = states.map((state) => state.account_details?.[0]?.stream_detail?.[0]?.cluster);
      return isInSync(states.map((state) => state.meta_cluster)) && isInSync(leases);
    };
    return until(poll, 'the NATS servers are in sync', LIMIT);
  }

  private async served(nodes: readonly string[]): Promise<void> {
    for (const node of nodes) await this.witnesses.get(node)!.flows(`all streams deliver on ${node}`);
    await until(
      async () => (await this.provider.counts()).active === REQUESTS,
      'each stream has one upstream subscription',
      LIMIT,
    );
    assert.deepEqual((await this.provider.report()).doubled, []);
    for (const { faults } of this.witnesses.values()) assert.deepEqual(faults.splice(0), []);
  }

  private get server(): string {
    const { server } = this.nodes.get('a')!.logs('connected to NATS').at(-1)!;
    return SERVERS.find((name) => server === `${this.hosts.ip(name)}:4222`)!;
  }

  async part(t: TestContext, { sides, oneWay, isDetected, served }: Partition): Promise<void> {
    const { hosts, server } = this;
    const [one, other] = sides(server);
    const step = async (name: string, wait: () => Promise<void>, nodes: readonly string[]) => {
      const [began, before] = [performance.now(), (await this.provider.counts()).startedCount];
      await wait();
      await this.served(nodes);
      const again = (await this.provider.counts()).startedCount - before;
      t.diagnostic(
        `${name}: ${nodes} served after ${((performance.now() - began) / 1000).toFixed(1)} s; ${again} resubscriptions for ${REQUESTS} streams, no duplicates`,
      );
      for (const [node, witness] of this.witnesses) t.diagnostic(`  events on ${node}: ${witness.report()}`);
    };
    hosts.drop(one, other);
    if (oneWay !== true) hosts.drop(other, one);
    try {
      await step(
        'cut',
        () =>
          this.until((views) => isDetected(views, this.server !== server), 'the nodes have adapted to the partition'),
        served,
      );
      for (const witness of this.witnesses.values()) await witness.flows('every stream delivers or is stale', true);
    } finally {
      hosts.heal();
    }
    await step('healed', () => this.serversHealed().then(() => this.healed()), NODES);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([
      this.provider.kill(),
      ...[...this.nodes.values(), ...this.servers].map((each) => each[Symbol.asyncDispose]()),
    ]);
    this.hosts[Symbol.dispose]();
  }
}

export function testPartitions(chosen: readonly Partition[]): void {
  test(
    'a network partition causes no duplicate upstream subscription and no unreported loss',
    requires('network-namespaces', 'nats-server'),
    async (t) => {
      await using cluster = new PartitionedCluster();
      await cluster.start();
      for (const partition of chosen) await t.test(partition.name, (inner) => cluster.part(inner, partition));
    },
  );
}
