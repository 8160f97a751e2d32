import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { jetstreamManager, type StreamInfo } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import amqplib from 'amqplib';
import { NatsServer } from '../support/nats-server.js';
import { LIMIT } from '../support/process-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';

type ClusterInput = NonNullable<ConfigurationInput['cluster']>;
type NatsHost = Parameters<typeof NatsServer.start>[2];
type Settings = Partial<Omit<ConfigurationInput, 'listen' | 'cluster'>> & { readonly cluster?: Partial<ClusterInput> };

export interface CopyRow {
  readonly node: string;
  readonly self: boolean;
  readonly state: string;
  readonly queues: string;
  readonly lag: number;
  readonly logBytes: number;
}

/** The Node.js options for a dispatcher whose disk a test can stall or fill. */
export const FAULTY_DISK = ['--import', new URL('./faulty-disk.js', import.meta.url).href];

export const numbers = (count: number, first = 1) => Array.from({ length: count }, (_, index) => first + index);
export const bodies = (count: number, first = 1) => numbers(count, first).map((body) => ({ body }));
export const queue = (code: number, more: object = {}) => ({ code, kind: 'queue' as const, ...more });

/** Dispatcher processes with replicated queues on one NATS server. The nodes a, b and c are listed in `cluster.home`. */
export class ReplicatedCluster implements AsyncDisposable {
  private readonly nodes = new Map<string, ProcessSystem>();

  private constructor(
    readonly nats: NatsServer,
    private readonly settings: Settings,
  ) {}

  /** @param natsSettings Additional lines for the configuration file of the NATS server. */
  static async create(settings: Settings, natsSettings = '', host?: NatsHost): Promise<ReplicatedCluster> {
    return new ReplicatedCluster(await NatsServer.start(natsSettings, undefined, host), settings);
  }

  /** Starts a node, or starts it again with the data directory that it had. */
  async start(node: string, more: Partial<ClusterInput> = {}): Promise<ProcessSystem> {
    const system = await this.configure(node, more);
    await system.startDispatcher();
    return system;
  }

  /** Writes the configuration of a node without starting it. */
  async configure(node: string, more: Partial<ClusterInput> = {}, own: Settings = {}): Promise<ProcessSystem> {
    const { cluster, ...rest } = { ...this.settings, ...own };
    const replication = typeof cluster?.home === 'string' ? {} : { home: ['a', 'b', 'c'], replicas: 1 };
    const system = this.nodes.get(node) ?? (await ProcessSystem.start({ services: [] }, { running: false }));
    this.nodes.set(node, system);
    system.write({
      listen: [system.address],
      dataDirectory: 'data',
      services: [],
      ...rest,
      cluster: { name: 'test', node, nats: [this.nats.url], ...replication, ...cluster, ...more },
    });
    return system;
  }

  node(name: string): ProcessSystem {
    return this.nodes.get(name)!;
  }

  directory(name: string): string {
    return join(this.node(name).folder, 'data');
  }

  /** Kills a node and deletes its data directory. */
  async destroy(name: string): Promise<void> {
    await this.node(name).dispatcher.kill();
    rmSync(this.directory(name), { recursive: true });
  }

  /** Sends a request of the JetStream API for the stream of the log, as the `nats` command would. */
  async onLog(verb: 'PURGE' | 'DELETE'): Promise<void> {
    const nats = await connect({ servers: this.nats.url });
    await nats.request(`$JS.API.STREAM.${verb}.trunkline_test_log`, '', { timeout: LIMIT }).finally(() => nats.close());
  }

  /** Returns the stream behind the lease bucket. */
  async bucket(): Promise<StreamInfo> {
    const nats = await connect({ servers: this.nats.url });
    return (await jetstreamManager(nats)).streams.info('KV_trunkline_test').finally(() => nats.close());
  }

  async stop(name: string): Promise<void> {
    const { dispatcher } = this.node(name);
    dispatcher.signal('SIGTERM');
    const { code } = await dispatcher.ended();
    if (code !== 0) throw new Error(`node ${name} exited with ${code}: ${dispatcher.stderr}`);
  }

  /** Waits until each of the named nodes sees all of them in the given roles. */
  async roles(wanted: Readonly<Record<string, string>>): Promise<void> {
    const agrees = async (name: string) => {
      const rows = await this.node(name)
        .list<CopyRow>('nodes')
        .catch(() => []);
      const hasRole = ([node, role]: [string, string]) =>
        rows.some((row) => row.node === node && row.queues === role && row.state === 'up');
      return Object.entries(wanted).every(hasRole);
    };
    await this.until(
      async () => (await Promise.all(Object.keys(wanted).map(agrees))).every(Boolean),
      JSON.stringify(wanted),
    );
  }

  /** Like `until`, but reports the logs of all nodes on a timeout. */
  async until(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    await until(condition, what, LIMIT).catch((error: Error) => {
      const logs = [...this.nodes].map(([name, { dispatcher }]) => `${name}:\n${dispatcher?.stderr.slice(-1200)}`);
      throw new Error([error.message, ...logs].join('\n'));
    });
  }

  /** Waits until a node lists a matching problem. */
  problem(name: string, text: RegExp): Promise<void> {
    const isListed = async () => {
      const { items } = await this.node(name).query<{ items: { text: string }[] }>({ show: 'overview' });
      return items.some((item) => text.test(item.text));
    };
    return this.until(isListed, `node ${name} reports ${text}`);
  }

  /** Waits until a node lists a queue, which it does only once it has reached the home, and returns its depth. */
  async depth(name: string, code: number): Promise<number | undefined> {
    let depth: number | undefined;
    await this.until(async () => {
      const rows = await this.node(name)
        .list<{ code: number; messages: number }>('queues')
        .catch((error) => (error.code === 'DISCONNECTED' ? [] : Promise.reject(error)));
      depth = rows.find((row) => row.code === code)?.messages;
      return depth !== undefined;
    }, `${name} lists the queue ${code}`);
    return depth;
  }

  http(name: string): string {
    return this.node(name).logs('HTTP port open')[0]!.http as string;
  }

  async amqp(name: string) {
    const connection = await amqplib.connect((this.node(name).logs('AMQP port open')[0]!.amqp as string[])[0]!);
    connection.on('error', () => {});
    const closed = new Promise((resolve) => connection.once('close', resolve));
    return { connection, closed, channel: await connection.createConfirmChannel() };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].map((node) => node[Symbol.asyncDispose]()));
    await this.nats[Symbol.asyncDispose]();
  }
}
