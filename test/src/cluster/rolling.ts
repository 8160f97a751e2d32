// Restarts and reloads every node of a cluster in turn while clients subscribe and send requests.

import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { bind, type Subscription } from '@trunkline/publisher';
import type { Client } from '@trunkline/subscriber';
import { quiet } from '../support/in-process-daemon.js';
import type { NatsServer } from '../support/nats-server.js';
import { flowing, LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';

const TICKS = 2;
const ORDERS = 3;
const STREAMS = 20;
/** Number of requests that each client has in progress. */
const CONCURRENCY = 8;

/** A subscription to a source that counts whether or not anybody is subscribed, so every loss leaves a hole. */
class Counter {
  count = 0;
  private last = 0;
  private isReported = true;

  constructor(client: Client, params: number, problems: string[]) {
    const subscription = client.subscribe(TICKS, { params }, (message) => {
      const tick = message.json() as number;
      if (tick <= this.last || (tick > this.last + 1 && !this.isReported))
        problems.push(`stream ${params}: ${tick} after ${this.last} without a gap`);
      this.count++;
      this.last = tick;
      this.isReported = false;
    });
    subscription.on('gap', () => {
      this.isReported = true;
    });
    subscription.on('end', ({ code }) => problems.push(`stream ${params} ended: ${code}`));
  }
}

/** Runs the scenario. The cluster takes ownership of the NATS server. Returns the number of requests. */
export async function rollOver(nats: NatsServer, nodes: string[], rounds: number, direct: boolean): Promise<number> {
  const address = `tcp://127.0.0.1:${await freePort()}`;
  const services = [TICKS, ORDERS].map((code) => ({ code, providers: [address] }));
  const provider = await bind(address, quiet);
  await using _closing = { [Symbol.asyncDispose]: () => provider.close() };
  // With a long drain, the outcome does not depend on the speed of the machine.
  await using system = await ProcessCluster.start({ nodes, nats, direct, more: { services, drain: '30s' } });
  const served = new Set<Subscription>();
  let tick = 0;
  const ticker = setInterval(() => {
    tick++;
    for (const subscription of served) subscription.respond(tick);
  }, 20);
  const problems: string[] = [];
  const orders = new Set<number>();
  let sent = 0;
  let isLoaded = true;
  const send = async (client: Client) => {
    while (isLoaded) {
      const params = ++sent;
      await client.request(ORDERS, { params, timeoutMs: LIMIT }).catch((error) => problems.push(`${params}: ${error}`));
    }
  };
  try {
    provider.provide(TICKS, (subscription) => {
      served.add(subscription);
      return () => void served.delete(subscription);
    });
    provider.provide(ORDERS, async ({ params }) => {
      const order = params as number;
      if (orders.has(order)) problems.push(`request ${order} ran twice`);
      orders.add(order);
      return pause((order * 37) % 400, 'done');
    });
    const clients = await Promise.all(
      nodes.map((node) => system.node(node).client({ ...quiet, limits: {} }, system.addresses(node))),
    );
    const subscribe = (client: Client, first: number) =>
      Array.from({ length: STREAMS }, (_, index) => new Counter(client, first + index, problems));
    const counters = clients.flatMap((client) => subscribe(client, 0));
    await flowing(counters, 'all streams deliver');
    const senders = clients.flatMap((client) => Array.from({ length: CONCURRENCY }, () => send(client)));
    for (let round = 0; round < rounds; round++) {
      for (const name of nodes) {
        const node = system.node(name);
        node.dispatcher.signal('SIGTERM');
        await until(() => node.dispatcher.exit !== undefined, `node ${name} has stopped`, LIMIT);
        await node.startDispatcher();
        await system.settled();
        await flowing(counters, `all streams deliver after the restart of ${name}`);
      }
      for (const [index, name] of nodes.entries()) {
        const node = system.node(name);
        const overflow = round % 2 === 0 ? ['dropOldest', 'block'] : ['dropOldest'];
        const changed = node.configuration.services.map((service) => ({ ...service, overflow }));
        node.write({ ...node.configuration, services: changed } as typeof node.configuration);
        node.dispatcher.signal('SIGHUP');
        await node.logged('reload: applied');
        counters.push(...subscribe(clients[index]!, counters.length));
        await flowing(counters, `all streams deliver after the reload of ${name}`);
      }
    }
    isLoaded = false;
    await Promise.all(senders);
    assert.deepEqual(problems, []);
    assert.equal(orders.size, sent);
    return sent;
  } finally {
    isLoaded = false;
    clearInterval(ticker);
  }
}
