import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { ReplicaStatus } from '../../../../dispatcher/dist/cluster/queues/replica.js';
import { readQueueOptions } from '../../../../dispatcher/dist/config/index.js';
import { joinCluster } from '../../../../dispatcher/dist/join-cluster.js';
import { LogRejection, LogUnavailable, type ReplicationLog } from '../../../../dispatcher/dist/replication/log.js';
import { Replica } from '../../../../dispatcher/dist/replication/replica.js';
import { configure } from '../../support/memory-dispatcher.js';
import { SimProcess, SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { noHandlers } from '../dispatcher-process.js';
import { LeaseLog } from '../lease-log.js';
import { Network } from '../network.js';
import { limits } from '../scenario.js';
import { MemoryDisk } from './memory-copy.js';
import { FaultyNetwork, MemoryLog } from './memory-log.js';

export const LEASE = 3000;
/** A configured queue, and one that is declared at run time. */
export const [CONFIGURED, DECLARED] = [41, 70];
export const MAX_ENTRY = 16 * 1024;
/** Virtual time within which the cluster must react to an action, in ms. */
export const LIMIT = 20 * LEASE;

/** A machine, and the dispatcher that runs or last ran on it. */
export class Node {
  disk = new MemoryDisk();
  isStalled = false;
  /** How NATS treats this node's requests for the log. */
  access: 'granted' | 'read only' | 'cut' = 'granted';
  /** The parts of the configuration that may differ between nodes. */
  settings: { services: object[]; amqp?: object } = { services: [{ code: CONFIGURED, kind: 'queue' }], amqp: {} };
  process: SimProcess | undefined = undefined;
  dispatcher!: Dispatcher;
  readonly address: string;

  constructor(readonly name: string) {
    this.address = `tcp://127.0.0.1:${7400 + name.charCodeAt(0)}`;
  }

  get isRunning(): boolean {
    return this.process?.alive === true && !this.process.paused;
  }

  get status(): ReplicaStatus | undefined {
    return this.isRunning ? this.dispatcher.cluster?.nodes()[0]?.replica : undefined;
  }
}

/** Three real dispatchers with replicated queues in virtual time, and the means to operate them. */
export class OperatedCluster {
  readonly world: SimulatedRuntime;
  readonly log = new MemoryLog(MAX_ENTRY, 100_000_000);
  readonly nodes = ['a', 'b', 'c'].map((name) => new Node(name));
  /** The value of `cluster.home` for nodes that start. */
  listed = this.nodes.map(({ name }) => name);
  readonly network: Network;
  readonly leases: LeaseLog;
  private readonly toLog: FaultyNetwork<SimProcess>;
  /** Number of restarts of NATS. A restart drops the requests in flight. */
  private restarts = 0;

  constructor(seed: number) {
    const world = new SimulatedRuntime(seed);
    this.world = world;
    this.network = new Network(world, { delay: 1, jitter: 1, redial: 50 }, { sent() {}, delivered() {}, damaged() {} });
    this.leases = new LeaseLog(world, 5);
    this.toLog = new FaultyNetwork({ after: (ms, run, process) => world.later(ms, run, process) }, world.dice);
    this.toLog.rate = world.dice.pick([0.0001, 0.002]);
  }

  get home(): Node | undefined {
    return this.nodes.find(({ status }) => status?.state === 'home');
  }

  get standbys(): Node[] {
    return this.nodes.filter(({ status }) => status?.state === 'standby');
  }

  private configuration({ name, address, settings }: Node) {
    const cluster = { name: 'test', node: name, nats: ['nats://127.0.0.1:4222'], home: this.listed, replicas: 1 };
    const { services, ...more } = settings;
    return configure(services, { listen: [address], dataDirectory: 'data', cluster, ...more });
  }

  start(node: Node): void {
    const { world } = this;
    const { name, address, disk } = node;
    world.trace(`start ${name}`);
    const process = new SimProcess(world, name, limits);
    const pause = (ms: number) => new Promise<void>((resolve) => world.later(ms, resolve, process));
    const location = disk.location(async () => {
      do await pause(node.isStalled ? 200 : world.dice.between(1, 4));
      while (node.isStalled);
    });
    const logger = {
      ...silentLog,
      error: (fields: object, text: string) => world.trace(`${name}: ${text} ${JSON.stringify(fields)}`),
    };
    const newId = () => Buffer.from(world.dice.bytes(4)).toString('hex');
    const times = { pause, now: () => world.now, patience: LEASE };
    const replica = this.listed.includes(name)
      ? new Replica({ node: name, log: this.logOf(node, process), location, logger, newId, slack: 400_000, ...times })
      : undefined;
    const members = this.leases.members(name, process);
    const cluster = {
      node: name,
      version: '1',
      members,
      claims: members.claims,
      replica,
      listen: [],
      addresses: [address],
    };
    node.process = process;
    node.dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration: this.configuration(node),
      handlers: noHandlers,
      log: logger,
      readQueueOptions,
      joinCluster,
      // No AMQP client connects, so the broker has nothing to do.
      daemon: { movingBroker: { async openLocal() {}, async closeLocal() {}, homeMoved() {} } },
      cluster: { ...cluster, lease: LEASE, grace: 500, maxLinkDelay: 2000, alone: 'keep' },
      ...(replica === undefined && { store: location.store() }),
    });
    const run = async () => {
      await replica?.open();
      replica?.start();
      await node.dispatcher.start();
    };
    run().catch((error) => world.fail(error));
  }

  private logOf(node: Node, process: SimProcess): ReplicationLog {
    const log = this.log.client((operation) => {
      const { restarts } = this;
      return this.toLog.call(process, (behind) => {
        if (node.access === 'cut' || restarts !== this.restarts) throw new LogUnavailable('no connection to NATS');
        return operation(behind);
      });
    });
    const { append } = log;
    log.append = (...entry) =>
      node.access === 'read only' ? Promise.reject(new LogRejection('permissions violation')) : append(...entry);
    return log;
  }

  /** Restarts NATS with other contents of the log. */
  replaceLog(contents: Pick<MemoryLog, 'entries' | 'last' | 'exists'>): void {
    this.restarts++;
    Object.assign(this.log, contents);
  }

  kill(...nodes: Node[]): void {
    for (const { name, process } of nodes) {
      this.world.trace(`kill ${name}`);
      process?.kill();
    }
  }

  async stop(node: Node): Promise<void> {
    await this.finish(`node ${node.name} stops`, node.dispatcher.stop());
    this.kill(node);
  }

  /** Applies a node's settings. Returns false if the node refuses them. */
  reload(node: Node): boolean {
    try {
      node.dispatcher.reload(this.configuration(node), noHandlers);
      return true;
    } catch {
      return false;
    }
  }

  // ---- Time ----

  wait(ms: number): Promise<void> {
    return this.world.run(this.world.now + ms);
  }

  violation(check: string, what: string): Violation {
    const states = this.nodes.map(({ name, status }) =>
      `${name} ${status?.state ?? '-'} ${status?.error ?? ''}`.trim(),
    );
    return new Violation(check, 'replication', `${what} (${states.join('; ')})`);
  }

  async until(check: string, what: string, isDone: () => boolean): Promise<void> {
    if (!isDone() && !(await this.world.until(LIMIT, 20, isDone))) throw this.violation(check, `timeout: ${what}`);
  }

  /** Runs the world until a promise has settled. */
  async finish<T>(what: string, work: Promise<T>): Promise<T> {
    let isDone = false;
    const end = () => {
      isDone = true;
    };
    work.then(end, end);
    await this.until('progress', what, () => isDone);
    return work;
  }

  // ---- Clients ----

  /** Runs a task with a publisher and a client that know only one node. */
  async at<T>(node: Node, task: (publisher: Provider, client: Client) => Promise<T>): Promise<T> {
    const process = new SimProcess(this.world, `client of ${node.name}`, limits);
    const transport = this.network.transport(process);
    const connect = () =>
      new Connection({ context: process.context, transport, addresses: [node.address], log: silentLog });
    const [publisher, client] = [new Provider(), new Client(connect())];
    publisher.attach(connect());
    publisher.on('error', () => {});
    client.on('error', () => {});
    try {
      return await task(publisher, client);
    } finally {
      process.kill();
    }
  }

  admin<T>(node: Node, params: object): Promise<T> {
    return this.at(node, async (_, client) => {
      const answer = await this.finish(JSON.stringify(params), client.request(0, { params, timeoutMs: LIMIT / 2 }));
      return answer.json() as T;
    });
  }

  async problems(node: Node): Promise<string> {
    const { items } = await this.admin<{ items: { text: string }[] }>(node, { show: 'overview' });
    return items.map(({ text }) => text).join('\n');
  }

  /** Returns a backup of a node, in the form of `dump`. */
  async backUp(node: Node): Promise<{ readonly text: string; readonly behind: string | undefined }> {
    const ask = <T>(params: object) => this.admin<T>(node, { ...params, node: node.name });
    const started = ask<{ backup: string; bytes: number; behind?: string }>({ do: 'startBackup', allowBehind: true });
    const { backup, bytes, behind } = await started.catch((error) => {
      throw this.violation('backup', `node ${node.name} cannot be backed up: ${error.message}`);
    });
    let text = '';
    while (text.length < bytes)
      text += atob((await ask<{ data: string }>({ do: 'readBackup', backup, offset: text.length })).data);
    await ask({ do: 'endBackup', backup, completed: true });
    return { text, behind };
  }
}
