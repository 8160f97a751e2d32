import { AmqplibClient } from '../amqp/amqplib.mjs';
import { RawAmqp } from '../amqp/raw.mjs';
import { now } from '../lib/clock.mjs';

const clients = { raw: RawAmqp, amqplib: AmqplibClient };
/** Number of connections that are opened concurrently. */
const BATCH_SIZE = 50;

let publisher;
let publishWindow;
let consumer;
let acknowledge;
let messages = 0;
let wanted = Number.POSITIVE_INFINITY;
let reached = () => {};
const idle = [];

async function control(url, action) {
  const client = await RawAmqp.open(url);
  await action(client);
  client.close();
}

export const declare = ({ url, ...names }) => control(url, (client) => client.declare(names));
export const remove = ({ url, ...names }) => control(url, (client) => client.remove(names));

/** Starts publishing on a new connection and returns the start time. */
export async function start({ kind, url, size, ...terms }) {
  publisher = await clients[kind].open(url);
  const begin = now();
  publishWindow = await publisher.publish({ ...terms, body: Buffer.alloc(size, 1) });
  return begin;
}

/** Stops publishing, waits for all confirms, and returns the number of published messages. */
export async function stop() {
  const count = await publishWindow.stop();
  publisher.close();
  return count;
}

export async function ended() {
  await publishWindow.ended();
  return stop();
}

/** Starts consuming the queues on a new connection. */
export async function consume({ kind, url, ...terms }) {
  messages = 0;
  wanted = Number.POSITIVE_INFINITY;
  consumer = await clients[kind].open(url);
  acknowledge = await consumer.consume(terms, (count) => {
    messages += count;
    if (messages >= wanted) reached();
  });
}

/** Waits until `count` messages have arrived and returns the arrival time of the last message. */
export function until({ count }) {
  return new Promise((resolve, reject) => {
    const late = setTimeout(
      () => reject(new Error(`timed out after receiving ${messages} of ${count} messages`)),
      300_000,
    );
    reached = () => {
      const at = now();
      wanted = Number.POSITIVE_INFINITY;
      clearTimeout(late);
      acknowledge();
      consumer.close();
      resolve(at);
    };
    wanted = count;
    if (messages >= count) reached();
  });
}

/** Opens idle connections, each with one channel, until there are `count` connections. */
export async function openIdleConnections({ url, count }) {
  while (idle.length < count) {
    const batch = Array.from({ length: Math.min(BATCH_SIZE, count - idle.length) }, () => RawAmqp.open(url));
    idle.push(...(await Promise.all(batch)));
  }
}
