import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { joinCluster } from '../../../dispatcher/dist/join-cluster.js';
import { configure } from '../support/memory-dispatcher.js';
import { SimProcess, SimulatedRuntime } from '../support/simulated-runtime.js';
import { noHandlers } from './dispatcher-process.js';
import { LeaseLog } from './lease-log.js';
import { Network } from './network.js';
import { limits } from './scenario.js';

/** Time after which a node that has joined owns its full share of the streams, in milliseconds. */
export const SETTLED = 4000;

export const addressOf = (node: string) => `tcp://127.0.0.1:${7400 + node.charCodeAt(0)}`;

/** Simulated dispatchers, providers and clients that a test starts and stops step by step. */
export class ScriptedCluster {
  readonly world: SimulatedRuntime;
  readonly log: LeaseLog;
  readonly network: Network;
  readonly nodes = new Map<string, { readonly process: SimProcess; readonly dispatcher: Dispatcher }>();
  /** The option of the nodes that start from now on. */
  alone: 'stop' | 'keep' = 'stop';
  /** The services of the nodes that differ from the others, such as an edge. */
  readonly servicesOf = new Map<string, object[]>();
  private processes = 0;

  /** @param isStandalone True to run a dispatcher without clustering. */
  constructor(
    private readonly services: object[],
    private readonly isStandalone = false,
    seed = 1,
  ) {
    this.world = new SimulatedRuntime(seed);
    const observer = { sent() {}, delivered() {}, damaged() {} };
    this.network = new Network(this.world, { delay: 1, jitter: 1, redial: 20 }, observer);
    this.log = new LeaseLog(this.world, 5);
  }

  private configuration(node: string, services: object[], settings: object = {}) {
    const cluster = { name: 'test', node, nats: ['nats://127.0.0.1:4222'], home: 'a' };
    const more = { listen: [addressOf(node)], ...(!this.isStandalone && { cluster }) };
    return configure(services, { ...more, ...settings });
  }

  /**
   * @param settings Further keys of this node's configuration.
   * @param detours Further addresses for other nodes, which stand in for NATS.
   */
  start(node: string, settings: object = {}, detours: string[] = []): Promise<void> {
    const process = new SimProcess(this.world, node, limits);
    const members = this.log.members(node, process);
    const times = { lease: 6000, grace: 1000, maxLinkDelay: 2000, alone: this.alone };
    const cluster = {
      node,
      version: '1',
      members,
      claims: members.claims,
      listen: detours,
      addresses: [addressOf(node), ...detours],
      ...times,
    };
    const dispatcher = new Dispatcher({
      context: process.context,
      transport: this.network.transport(process),
      configuration: this.configuration(node, this.servicesOf.get(node) ?? this.services, settings),
      handlers: noHandlers,
      log: silentLog,
      ...(!this.isStandalone && { joinCluster, cluster }),
    });
    this.nodes.set(node, { process, dispatcher });
    return dispatcher.start();
  }

  /** Shuts a node down gracefully. */
  async stop(node: string): Promise<void> {
    const { process, dispatcher } = this.nodes.get(node)!;
    void dispatcher.stop().then(() => process.kill());
    if (!(await this.world.until(30_000, 50, () => !process.alive))) throw new Error(`node ${node} has not stopped`);
  }

  reload(node: string, services: object[]): void {
    this.nodes.get(node)!.dispatcher.reload(this.configuration(node, services), noHandlers);
  }

  wait(ms: number): Promise<void> {
    return this.world.run(this.world.now + ms);
  }

  private connect(process: SimProcess, nodes: readonly string[]): Connection {
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses: nodes.map(addressOf), log: silentLog });
  }

  /** Connects a provider of one service code to each of the nodes. */
  provide(nodes: readonly string[], code: number, handler: Parameters<Provider['provide']>[1]): SimProcess {
    const process = new SimProcess(this.world, `provider ${++this.processes}`, limits);
    for (const node of nodes) {
      const provider = new Provider();
      provider.provide(code, handler);
      provider.attach(this.connect(process, [node]));
    }
    return process;
  }

  /** Connects a client that fails over between the nodes. */
  client(...nodes: string[]): { readonly client: Client; readonly process: SimProcess } {
    const process = new SimProcess(this.world, `client ${++this.processes}`, limits);
    return { client: new Client(this.connect(process, nodes)), process };
  }

  connection(...nodes: string[]): Connection {
    return this.connect(new SimProcess(this.world, `publisher ${++this.processes}`, limits), nodes);
  }

  /** Connects a publisher or provider that fails over between the nodes. */
  publisher(...nodes: string[]): { readonly publisher: Provider; readonly connection: Connection } {
    const connection = this.connection(...nodes);
    const publisher = new Provider();
    publisher.attach(connection);
    return { publisher, connection };
  }

  /** Separates a node from the lease store and from the other nodes. Clients still reach it. */
  cutOff(node: string): void {
    this.log.cut(node);
    for (const other of this.nodes.keys()) if (other !== node) this.network.block(node, other);
  }

  /** Resolves after `ms` of simulated time. For use in a provider's handler. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.world.later(ms, resolve));
  }
}

/** Records the events of a subscription as text, without anything that depends on sequence numbers. */
export function record(subscription: Subscription, events: string[] = []): string[] {
  subscription.on('accepted', () => events.push('accepted'));
  subscription.on('message', (message) => events.push(message.removed ? `-${message.key}` : message.text()));
  subscription.on('status', ({ state, reason }) => {
    if (state !== 'ended') events.push(state === 'stale' ? `stale: ${reason}` : state);
  });
  subscription.on('gap', ({ count, reason }) => events.push(`gap ${count} ${reason}`));
  subscription.on('waiting', ({ code }) => events.push(`waiting ${code}`));
  subscription.on('end', ({ code }) => events.push(`end ${code}`));
  subscription.on('error', () => {});
  return events;
}
