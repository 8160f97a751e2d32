// Three replicated nodes of a release, which its programs use while a test replaces the nodes.
import assert from 'node:assert/strict';
import type { Client, Consumer } from '@trunkline/subscriber';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import { flowing, LIMIT } from '../support/process-cluster.js';
import { watch } from '../support/watch.js';
import { entryOf, QUEUE, STREAM, viewOf } from './upgraded-cluster.js';
import type { Version } from './versions.js';

export const NODES = ['a', 'b', 'c'];
/** Number of publishes in flight. */
const PUBLISHERS = 8;
/** Number of confirmed publishes that show a working cluster. */
export const SETTLED_PUBLISHES = 200;

export class LoadedCluster {
  readonly confirmed = new Set<number>();
  private readonly delivered = new Set<number>();
  private readonly resources = new AsyncDisposableStack();
  private client!: Client;
  private streams: ReturnType<typeof watch>[] = [];
  private load: Promise<unknown> = Promise.resolve();
  private isRunning = true;

  private constructor(
    private readonly released: Version,
    readonly system: ReplicatedCluster,
  ) {
    this.resources.use(system);
  }

  static async start(released: Version): Promise<LoadedCluster> {
    const services = [queue(QUEUE, { maxDeliveries: 100 }), { code: STREAM }];
    await using onFailure = new AsyncDisposableStack();
    const cluster = onFailure.use(new LoadedCluster(released, await ReplicatedCluster.create({ services })));
    const nodes = await Promise.all(NODES.map((node) => cluster.system.configure(node)));
    await Promise.all(nodes.map((node) => node.startDispatcher(entryOf(released))));
    await cluster.subscribe();
    await cluster.publish();
    await cluster.settle();
    onFailure.move();
    return cluster;
  }

  get addresses(): string[] {
    return NODES.map((node) => this.system.node(node).address);
  }

  private async subscribe(): Promise<void> {
    const provider = this.resources.use(await this.released.publish(this.addresses, { ...quiet, everywhere: true }));
    provider.provide(STREAM, (subscription) => {
      const timer = setInterval(() => subscription.respond('x'), 50);
      subscription.signal.addEventListener('abort', () => clearInterval(timer));
    });
    this.client = this.resources.use(await this.released.subscribe(this.addresses, quiet));
    this.streams = Array.from({ length: 12 }, (_, id) => watch(this.client.subscribe(STREAM, { params: { id } })));
    this.client
      .consume(QUEUE, { group: 'live' }, (message) => void this.delivered.add(message.json() as number))
      .on('error', () => {});
    const idle = this.client.consume(QUEUE, { group: 'idle' }, () => {});
    await idle.accepted();
    await idle.stop();
  }

  private async publish(): Promise<void> {
    const publisher = this.resources.use(await this.released.publish(this.addresses, quiet));
    let next = 0;
    this.load = Promise.all(
      Array.from({ length: PUBLISHERS }, async () => {
        while (this.isRunning) {
          const id = next++;
          await publisher.publish(QUEUE, id, { timeoutMs: 2 * LIMIT });
          this.confirmed.add(id);
        }
      }),
    );
    this.load.catch(() => {});
  }

  /** Waits until every node sees a home and two standbys. */
  async complete(): Promise<void> {
    const isComplete = async (address: string) => {
      const up = (await viewOf(this.released, address)).filter(({ state }) => state === 'up');
      return `${up.map(({ queues }) => queues).sort()}` === 'home,standby,standby';
    };
    for (const address of this.addresses) await this.system.until(() => isComplete(address), 'a home and two standbys');
  }

  flowing(): Promise<void> {
    return flowing(this.streams, 'all streams deliver');
  }

  /** Waits until the cluster is complete and serves the load. */
  async settle(): Promise<void> {
    await this.complete();
    const target = this.confirmed.size + SETTLED_PUBLISHES;
    await this.system.until(() => this.confirmed.size >= target, 'publishes are confirmed');
    await this.flowing();
  }

  /** Ends the publishes, and asserts that each was delivered and stored once. Returns the consumer that has read them. */
  async assertNothingLost(): Promise<Consumer> {
    const { system, confirmed, delivered } = this;
    this.isRunning = false;
    await this.load;
    await system.until(() => confirmed.isSubsetOf(delivered), 'every confirmed message is delivered');
    const backlog: number[] = [];
    const last = this.client.consume(
      QUEUE,
      { group: 'idle' },
      (message) => void backlog.push(message.json() as number),
    );
    await system.until(() => backlog.length >= confirmed.size, 'the idle group gets its backlog');
    assert.deepEqual(
      backlog.sort((a, b) => a - b),
      [...confirmed].sort((a, b) => a - b),
      'each message is stored once',
    );
    return last;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.isRunning = false;
    return this.resources.disposeAsync();
  }
}
