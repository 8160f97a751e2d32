// A node `old` of the last release and a node `new` of the current build, which are configured as one cluster.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import type { NATS_RELEASES } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { entryOf, QUEUE, STREAM, viewOf } from './upgraded-cluster.js';
import type { Version } from './versions.js';

type Node = 'old' | 'new';
const POLLED = 3;
/** More attempts than fit into `grace`, after which a member would take over the queues. */
const ATTEMPTS = 8;

export class MixedCluster {
  /** The paths that the nodes' sources have polled, which are the names of the nodes. */
  private readonly polls: string[] = [];
  private upstream = '';

  private constructor(
    private readonly released: Version,
    readonly system: ReplicatedCluster,
  ) {}

  static async create(t: TestContext, released: Version, host?: (typeof NATS_RELEASES)[number]['host']) {
    const cluster = { home: ['old', 'new'], lease: '4s', grace: '1s' };
    const system = await ReplicatedCluster.create({ cluster, session: { heartbeat: '1s' } }, '', host);
    const mixed = new MixedCluster(released, system);
    const server = createServer(({ url }, response) => response.end(String(mixed.polls.push(url!.slice(1)))));
    t.after(() => system[Symbol.asyncDispose]().then(() => server.close().closeAllConnections()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    mixed.upstream = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return mixed;
  }

  async start(node: Node, nats = this.system.nats.url): Promise<void> {
    const polled = { code: POLLED, source: { name: 'api', path: `/${node}`, every: '1s' } };
    const sources = { api: { http: this.upstream, budget: '10/1s' } };
    const own = { services: [queue(QUEUE), { code: STREAM }, polled], sources };
    const system = await this.system.configure(node, { nats: [nats] }, own);
    await system.startDispatcher(node === 'old' ? entryOf(this.released) : {});
  }

  /** Returns the state of a node and of its copy, as the node itself sees them. */
  async stateOf(node: Node): Promise<string> {
    const { state, queues } = (await viewOf(this.released, this.system.node(node).address)).find(({ self }) => self)!;
    return `${state} ${queues}`;
  }

  untilHome(node: Node): Promise<void> {
    return this.system.until(async () => (await this.stateOf(node)) === 'up home', `${node} is the home`);
  }

  /** Returns the sequence of the stored message. */
  async publish(node: Node): Promise<number> {
    await using publisher = await this.released.publish(this.system.node(node).address, quiet);
    return await publisher.publish(QUEUE, node, { timeoutMs: LIMIT });
  }

  /** Asserts that a node serves no stream, source or queue until `wait` resolves, and has not joined by then. */
  async assertIdle(node: Node, wait: () => Promise<unknown>): Promise<void> {
    const { address } = this.system.node(node);
    await this.system.until(async () => (await this.stateOf(node)).startsWith('joining'), `${node} is no member`);
    const [served, earlierPolls] = [[] as string[], this.polls.length];
    await using provider = await this.released.publish(address, quiet);
    await using client = await this.released.subscribe(address, quiet);
    provider.provide(STREAM, () => void served.push('stream'));
    for (const code of [STREAM, POLLED]) client.subscribe(code).on('error', () => {});
    const giveUp = new AbortController();
    const publish = provider.publish(QUEUE, 'stray', { signal: giveUp.signal }).then(
      () => served.push('queue'),
      () => {},
    );
    await wait();
    giveUp.abort();
    await publish;
    assert.deepEqual([...served, ...this.polls.slice(earlierPolls).filter((path) => path === node)], []);
    assert.match(await this.stateOf(node), /^joining (standby|loading)$/);
  }

  /** Asserts that the old node stays idle while NATS rejects several of its attempts to write a lease. */
  assertOldIsKeptOut(): Promise<void> {
    const old = this.system.node('old');
    const message = 'restarting the lease watch';
    return this.assertIdle('old', () => old.logged(message, old.logs(message).length + ATTEMPTS));
  }

  /** Asserts that the new node stays idle while the old one confirms messages for several renewals of its lease. */
  async assertNewWaits(): Promise<void> {
    await this.system.problem('new', /node old runs Trunkline 1\.5\.0, but this node runs 2\.\S+: stop all nodes/);
    await this.untilHome('old');
    const renewals = async () => (await this.system.bucket()).state.last_seq;
    const first = await renewals();
    await this.assertIdle('new', () => this.system.until(async () => (await renewals()) > first + 5, 'renewals'));
    assert.equal(await this.stateOf('old'), 'up home');
  }
}
