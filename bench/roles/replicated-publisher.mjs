import { setTimeout as pause } from 'node:timers/promises';
import { now } from '../lib/clock.mjs';
import { PublishWindow } from '../lib/publish-window.mjs';

const QUEUE = 4001;
const BODY = Buffer.alloc(100, 1);
const TIMEOUT_MS = 120_000;

/** Each client creates a replicated queue, and returns functions that publish to it and empty it. */
const clients = {
  async native(url) {
    const admin = await (await import('@trunkline/subscriber')).connect(url, { onWaiting() {} });
    const publisher = await (await import('@trunkline/publisher')).connect(url, { onWaiting() {} });
    await admin.queues.declare(QUEUE);
    const options = { timeoutMs: TIMEOUT_MS };
    return {
      publish: (body, stored) => void publisher.publish(QUEUE, body, options).then(stored),
      purge: () => admin.queues.purge(QUEUE),
    };
  },

  async amqplib(url) {
    const { default: amqp } = await import('amqplib');
    const channel = await (await amqp.connect(url, { noDelay: true })).createConfirmChannel();
    await channel.assertQueue('bench', { arguments: { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 3 } });
    const options = { persistent: true };
    const check = (stored) => (error) => {
      if (error) throw error;
      stored();
    };
    return {
      publish: (body, stored) => void channel.sendToQueue('bench', body, options, check(stored)),
      purge: () => channel.purgeQueue('bench'),
    };
  },

  async jetstream(url) {
    const { jetstream, jetstreamManager } = await import('@nats-io/jetstream');
    const connection = await (await import('@nats-io/transport-node')).connect({ servers: url });
    const { streams } = await jetstreamManager(connection, { checkAPI: false });
    const create = () => streams.add({ name: 'bench', subjects: ['bench'], storage: 'file', num_replicas: 3 });
    // The servers need a few seconds to elect a leader.
    for (let attempt = 0; attempt < 100 && !(await create().catch(() => false)); attempt++) await pause(200);
    const stream = jetstream(connection);
    const options = { timeout: TIMEOUT_MS };
    return {
      publish: (body, stored) => void stream.publish('bench', body, options).then(stored),
      purge: () => streams.purge('bench'),
    };
  },
};

let client;

export async function open({ kind, url }) {
  client = await clients[kind](url);
}

/** Measures confirmed messages per second for `ms` after a warm-up of `warmMs`, and empties the queue. */
export async function measure({ inFlight, warmMs, ms }) {
  const window = new PublishWindow(client.publish, BODY, inFlight);
  await pause(warmMs);
  const [before, begin] = [window.stored, now()];
  await pause(ms);
  const rate = (window.stored - before) / ((now() - begin) / 1e9);
  await window.stop();
  await client.purge();
  return { rate };
}

/** Publishes `count` messages, and returns the time of the last confirmation. */
export async function publish({ count }) {
  await new PublishWindow(client.publish, BODY, 2048, count).ended();
  return now();
}
