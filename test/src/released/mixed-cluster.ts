// A node `old` of 1.5.0 and a node `new` of the current build, which are configured as one cluster.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import type { NATS_RELEASES } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { entryOf, logFormats, QUEUE, STREAM, viewOf } from './upgraded-cluster.js';
import type { Version } from './versions.js';

type Node = 'old' | 'new';
type Service = 'queue' | 'source' | 'stream';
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

  untilState(node: Node, state: string): Promise<void> {
    return this.system.until(async () => (await this.stateOf(node)) === state, `${node} is "${state}"`);
  }

  untilHome(node: Node): Promise<void> {
    return this.untilState(node, 'up home');
  }

  /** Returns the sequence of the stored message. */
  async publish(node: Node): Promise<number> {
    await using publisher = await this.released.publish(this.system.node(node).address, quiet);
    return await publisher.publish(QUEUE, node, { timeoutMs: LIMIT });
  }

  /** Asks a node for a stream, a source and a queue, and returns those that it has served when `wait` resolves. */
  private async servedBy(node: Node, wait: (served: () => Service[]) => Promise<unknown>): Promise<Service[]> {
    const { address } = this.system.node(node);
    const [seen, earlierPolls] = [new Set<Service>(), this.polls.length];
    const served = () => [...(this.polls.includes(node, earlierPolls) ? seen.add('source') : seen)].sort();
    await using provider = await this.released.publish(address, quiet);
    await using client = await this.released.subscribe(address, quiet);
    provider.provide(STREAM, () => void seen.add('stream'));
    for (const code of [STREAM, POLLED]) client.subscribe(code).on('error', () => {});
    const giveUp = new AbortController();
    const publish = provider.publish(QUEUE, 'stray', { signal: giveUp.signal }).then(
      () => seen.add('queue'),
      () => {},
    );
    await wait(served).finally(() => giveUp.abort());
    await publish;
    return served();
  }

  /** Asserts that a node serves nothing until `wait` resolves and its copy has the given state, and has not joined by then. */
  private async assertIdle(node: Node, copy: string, wait: () => Promise<unknown>): Promise<void> {
    await this.system.until(async () => (await this.stateOf(node)).startsWith('joining'), `${node} is no member`);
    assert.deepEqual(await this.servedBy(node, () => this.untilState(node, `joining ${copy}`).then(wait)), []);
    assert.equal(await this.stateOf(node), `joining ${copy}`);
  }

  /** Waits for several renewals of the member's lease, which take longer than `grace`. */
  private async renewals(): Promise<void> {
    const count = async () => (await this.system.bucket()).state.last_seq;
    const first = await count();
    await this.system.until(async () => (await count()) > first + 5, 'renewals');
  }

  private assertOldRefusesLog(): void {
    const refusal = this.system.node('old').logs('this node cannot keep its copy of the queues').at(-1);
    assert.match(
      String(refusal?.error),
      /^entry \d+ of the log has format 2, but this version supports formats up to 1$/,
    );
  }

  /** Asserts that the old node stays idle beside the new one's log while NATS rejects several of its attempts to write a lease. */
  async assertOldIsKeptOut(): Promise<void> {
    const old = this.system.node('old');
    const message = 'restarting the lease watch';
    await this.assertIdle('old', 'failed', () => old.logged(message, old.logs(message).length + ATTEMPTS));
    this.assertOldRefusesLog();
  }

  /** Asserts that the old node becomes a member and serves streams and sources, but no queue from the new one's log. */
  async assertOldServesNoQueue(): Promise<void> {
    await this.untilState('old', 'up failed');
    const served = await this.servedBy('old', async (served) => {
      await this.system.until(() => served().length >= 2, 'old serves the stream and the source');
      await this.renewals();
    });
    assert.deepEqual(served, ['source', 'stream']);
    assert.equal(await this.stateOf('old'), 'up failed');
    this.assertOldRefusesLog();
  }

  /** Asserts that the new node stays idle for several renewals of the old one's lease. */
  async assertNewIsKeptOut(): Promise<void> {
    await this.system.problem('new', /node old runs Trunkline 1\.5\.0, but this node runs 2\.\S+: stop all nodes/);
    await this.assertIdle('new', 'standby', () => this.renewals());
  }

  /** Asserts that the new node stays idle beside an old home, and has written nothing to its log. */
  async assertNewWaits(): Promise<void> {
    await this.untilHome('old');
    await this.assertNewIsKeptOut();
    assert.equal(await this.stateOf('old'), 'up home');
    assert.deepEqual(await logFormats(this.system), [1]);
  }
}
