// Three nodes, three NATS servers and a provider, each a machine of its own, and the network between them is cut.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { NatsServer } from '../support/nats-server.js';
import type { NodeRow } from '../support/process-cluster.js';
import { ProcessSystem, ProviderProcess } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { Hosts } from './hosts.js';
import { Witness } from './witness.js';

const NODES = ['a', 'b', 'c'];
const SERVERS = ['n1', 'n2', 'n3'];
const REQUESTS = 30;
const LIMIT = 90_000;

/** The nodes as each of them sees them. */
type Views = Readonly<Record<string, Readonly<Record<string, (NodeRow & { share: number }) | undefined>>>>;

/** Servers that keep something together, as one of them sees them. Its leader knows how far the others are. */
interface ServerGroup {
  readonly leader?: string;
  readonly replicas?: readonly { readonly current: boolean }[];
}

interface JetStreamState {
  readonly meta_cluster?: ServerGroup;
  readonly account_details?: readonly { readonly stream_detail?: readonly { readonly cluster?: ServerGroup }[] }[];
}

/** @param views of each server */
function isInStep(views: readonly (ServerGroup | undefined)[]): boolean {
  const leader = views[0]?.leader ?? '';
  const current = views[SERVERS.indexOf(leader)]?.replicas?.filter(({ current }) => current);
  return views.every((view) => view?.leader === leader) && current?.length === SERVERS.length - 1;
}

interface Partition {
  readonly name: string;
  /** The two sides. `server` is the NATS server that node a is connected to. */
  sides(server: string): readonly [readonly string[], readonly string[]];
  /** Only what the first side sends is lost. */
  readonly oneWay?: true;
  /** Whether the nodes have found their way with it. `hasMoved`: a is connected to another server. */
  noticed(views: Views, hasMoved: boolean): boolean;
  /** Nodes whose subscribers are served meanwhile. The others are served or told. */
  readonly served: readonly string[];
}

const but = (server: string) => SERVERS.filter((other) => other !== server);
const isGivenUp = ({ a, b, c }: Views) =>
  a!.a!.state !== 'up' && [b, c].every((view) => (view!.a?.state ?? 'lost') === 'lost');
const isWhole = (views: Views) =>
  NODES.every((at) =>
    NODES.map((node) => views[at]![node]).every((row) => row?.state === 'up' && row.share === 100 && !row.behind),
  );

export const partitions: readonly Partition[] = [
  {
    name: 'two nodes from each other',
    sides: () => [['a'], ['b']],
    noticed: ({ a, b }) => a!.b?.address === 'nats:b' && b!.a?.address === 'nats:a',
    served: NODES,
  },
  { name: 'a node from NATS', sides: () => [['a'], SERVERS], noticed: isGivenUp, served: ['b', 'c'] },
  {
    name: 'a node from the provider',
    sides: () => [['a'], ['source']],
    noticed: ({ a }) => a!.b!.upstreams + a!.c!.upstreams === REQUESTS,
    served: NODES,
  },
  {
    name: 'a node hears nothing from NATS, and is heard',
    sides: () => [SERVERS, ['a']],
    oneWay: true,
    noticed: isGivenUp,
    served: ['b', 'c'],
  },
  {
    name: 'a NATS server from the others',
    sides: (server) => [[server], but(server)],
    noticed: (views, hasMoved) => hasMoved && isWhole(views),
    served: NODES,
  },
  {
    name: 'a node with its NATS server from all but the provider',
    sides: (server) => [
      ['a', server],
      ['b', 'c', ...but(server)],
    ],
    noticed: isGivenUp,
    served: ['b', 'c'],
  },
];

/** With `alone: "stop"` no request is ever asked twice. */
class PartedCluster implements AsyncDisposable {
  private readonly hosts = new Hosts([...NODES, ...SERVERS, 'source']);
  private readonly provider = new ProviderProcess({ execPath: this.hosts.program('source', process.execPath) });
  private readonly servers: NatsServer[] = [];
  private readonly nodes = new Map<string, ProcessSystem>();
  private readonly witnesses = new Map<string, Witness>();

  async start(): Promise<void> {
    const { hosts, provider } = this;
    const routes = SERVERS.map((name) => `nats://${hosts.ip(name)}:6222`);
    for (const name of SERVERS) {
      const more = `server_name: ${name}\nhttp: "${hosts.ip(name)}:8222"\ncluster { name: test, listen: "${hosts.ip(name)}:6222", routes: [${routes}] }`;
      this.servers.push(
        await NatsServer.start(more, 4222, { ip: hosts.ip(name), program: hosts.program(name, 'nats-server') }),
      );
    }
    const bind = `tcp://${hosts.ip('source')}:7500`;
    await provider.call('open', { bind, limits: { heartbeat: 500 } });
    await provider.call('provide', 1, { every: 100 });
    await Promise.all(NODES.map((node) => this.add(node, bind)));
    await this.healed();
    for (const [node, world] of this.nodes) this.witnesses.set(node, new Witness(await world.client(), REQUESTS));
    await this.served(NODES);
  }

  private async add(node: string, source: string): Promise<void> {
    const address = `tcp://${this.hosts.ip(node)}:7400`;
    const cluster = { name: 'test', node, nats: this.servers.map(({ url }) => url), address, alone: 'stop' as const };
    // no cut is to end because the patience with a silent peer is over
    const session = { heartbeat: '500ms', patience: '1h' };
    // a file reaches into every namespace
    const listen = [`ipc://${join(this.hosts.folder, `${node}.socket`)}`, address];
    const world = await ProcessSystem.start(
      { listen, cluster, session, services: [{ code: 1, providers: [source], keep: 'last' }] },
      { running: false },
    );
    this.nodes.set(node, world);
    await world.startDispatcher({ execPath: this.hosts.program(node, process.execPath) });
  }

  private async until(condition: (views: Views) => boolean, what: string): Promise<void> {
    const views: Record<string, Views[string]> = {};
    const look = async () => {
      for (const [name, world] of this.nodes) {
        views[name] = Object.fromEntries(
          (await world.list<NodeRow & { share: number }>('nodes')).map((row) => [row.node, row]),
        );
      }
      return condition(views);
    };
    await until(look, what, LIMIT).catch((error: Error) => {
      const logs = [...this.nodes].map(([name, { dispatcher }]) => `${name}:\n${dispatcher.stderr.slice(-2500)}`);
      throw new Error([error.message, JSON.stringify(views), ...logs].join('\n'));
    });
  }

  private healed(): Promise<void> {
    const rows = (views: Views) => Object.values(views).flatMap((view) => Object.values(view));
    const isWell = (row: NodeRow | undefined) =>
      !row!.address.startsWith('nats:') && (this.witnesses.size === 0 || row!.upstreams > 0);
    return this.until(
      (views) => isWhole(views) && rows(views).every(isWell),
      'each node has its part, and direct links',
    );
  }

  /** Nodes are well with two servers. Until the third one has caught up, the next cut would leave no majority. */
  private serversHealed(): Promise<void> {
    const urls = SERVERS.map((name) => `http://${this.hosts.ip(name)}:8222/jsz?accounts=true&streams=true`);
    const look = async () => {
      const states = await this.hosts.read<JetStreamState>('source', urls);
      const leases = states.map((state) => state.account_details?.[0]?.stream_detail?.[0]?.cluster);
      return isInStep(states.map((state) => state.meta_cluster)) && isInStep(leases);
    };
    return until(look, 'the NATS servers are in step', LIMIT);
  }

  private async served(nodes: readonly string[]): Promise<void> {
    for (const node of nodes) await this.witnesses.get(node)!.flows(`all flow at ${node}`);
    await until(
      async () => (await this.provider.counts()).active === REQUESTS,
      'one subscription for each request',
      LIMIT,
    );
    assert.deepEqual((await this.provider.report()).doubled, []);
    for (const { faults } of this.witnesses.values()) assert.deepEqual(faults.splice(0), []);
  }

  private get server(): string {
    const { server } = this.nodes.get('a')!.logs('connected to NATS').at(-1)!;
    return SERVERS.find((name) => server === `${this.hosts.ip(name)}:4222`)!;
  }

  async part(t: TestContext, { sides, oneWay, noticed, served }: Partition): Promise<void> {
    const { hosts, server } = this;
    const [one, other] = sides(server);
    const step = async (name: string, wait: () => Promise<void>, nodes: readonly string[]) => {
      const [began, before] = [performance.now(), (await this.provider.counts()).startedCount];
      await wait();
      await this.served(nodes);
      const again = (await this.provider.counts()).startedCount - before;
      t.diagnostic(
        `${name}: ${nodes} served after ${((performance.now() - began) / 1000).toFixed(1)} s; ${REQUESTS} requests were asked anew ${again} times, none twice at a time`,
      );
      for (const [node, witness] of this.witnesses) t.diagnostic(`  told at ${node}: ${witness.report()}`);
    };
    hosts.drop(one, other);
    if (oneWay !== true) hosts.drop(other, one);
    try {
      await step(
        'cut',
        () => this.until((views) => noticed(views, this.server !== server), 'the cut is noticed'),
        served,
      );
      for (const witness of this.witnesses.values()) await witness.flows('what does not flow is stale', true);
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
    'the network is cut and healed: no request is asked twice, and nothing is missing without a word',
    requires('network-namespaces', 'nats-server'),
    async (t) => {
      await using cluster = new PartedCluster();
      await cluster.start();
      for (const partition of chosen) await t.test(partition.name, (inner) => cluster.part(inner, partition));
    },
  );
}
