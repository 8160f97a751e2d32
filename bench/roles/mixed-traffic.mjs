// Steady and short-lived HTTP, AMQP and queue clients for the soak test. Any failure ends the process.
import { once } from 'node:events';
import { get } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@trunkline/subscriber';
import amqplib from 'amqplib';

const STEADY_SSE_CLIENTS = 100;
const STEADY_TOPICS = 10;
/** Number of messages in each round of a publisher. */
const BATCH = 100;
const PAUSE_MS = 100;
const body = Buffer.alloc(100, 1);

const counts = {
  'SSE events': 0,
  'SSE clients': 0,
  'polled values': 0,
  'HTTP publishes': 0,
  'queue deliveries': 0,
  'AMQP deliveries': 0,
  'AMQP connections': 0,
};
/** Every short-lived client asks for a new ID, so that streams, URLs, topics and queues come and go too. */
let lastId = STEADY_TOPICS;

export const totals = () => counts;

async function repeat(action) {
  for (;;) await Promise.all([action(), pause(PAUSE_MS)]);
}

async function fetchText(url, options) {
  const response = await fetch(url, options);
  const text = await response.text();
  if (!response.ok) throw new Error(`${url}: ${response.status} ${text}`);
  return text;
}

/** Opens a stream of the WebSocket source, and resolves with the response after the first event from the source. */
async function readEvents(http, id) {
  const request = get(`${http}/services/feed/stream?params.id=${id}`, { headers: { accept: 'text/event-stream' } });
  const [response] = await once(request, 'response');
  if (response.statusCode !== 200) throw new Error(`a stream was refused with status ${response.statusCode}`);
  return new Promise((resolve) => {
    response.setEncoding('utf8').on('data', (text) => {
      const events = text.split('"version"').length - 1;
      counts['SSE events'] += events;
      if (events > 0) resolve(response);
    });
  });
}

export async function startHttp({ http, adminToken }) {
  await Promise.all(Array.from({ length: STEADY_SSE_CLIENTS }, (_, index) => readEvents(http, index % STEADY_TOPICS)));
  void repeat(async () => {
    const id = ++lastId;
    const responses = await Promise.all(Array.from({ length: 10 }, () => readEvents(http, id)));
    for (const response of responses) response.destroy();
    counts['SSE clients'] += responses.length;
  });
  void repeat(async () => {
    await fetchText(`${http}/services/api/value?params.id=${++lastId}`);
    counts['polled values']++;
  });
  const admin = (path) => fetchText(http + path, { headers: { authorization: `Bearer ${adminToken}` } });
  void repeat(() => Promise.all([admin('/metrics'), admin('/api/sessions'), pause(1000)]));
}

/** Publishes to a durable queue over HTTP, and consumes each round with a new native client. */
export function startQueue({ http, url, code }) {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: '{"body":1}\n'.repeat(BATCH),
  };
  void repeat(async () => {
    await fetchText(`${http}/queues/${code}`, request);
    counts['HTTP publishes'] += BATCH;
    const client = await connect(url);
    let left = BATCH;
    let consumer;
    await new Promise((resolve) => {
      consumer = client.consume(code, { group: 'workers' }, () => {
        counts['queue deliveries']++;
        if (--left === 0) resolve();
      });
    });
    await consumer.close();
    await client.close();
  });
}

/** Declares, binds and consumes a queue. Returns a function that publishes one round of messages to it. */
async function openAmqpQueue(connection, name, options) {
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue(name, options);
  await channel.bindQueue(name, 'amq.topic', `${name}.*`);
  await channel.consume(name, (message) => {
    counts['AMQP deliveries']++;
    channel.ack(message);
  });
  return async () => {
    for (let left = BATCH; left > 0; left--)
      channel.publish('amq.topic', `${name}.${left}`, body, { persistent: true });
    await channel.waitForConfirms();
    // The broker answers this method only after it has offered the messages to the consumer.
    await channel.checkQueue(name);
  };
}

export async function startAmqp({ amqp }) {
  const open = () => amqplib.connect(amqp, { noDelay: true });
  void repeat(await openAmqpQueue(await open(), 'steady', { durable: true }));
  void repeat(async () => {
    const connection = await open();
    const publish = await openAmqpQueue(connection, `short-${++lastId}`, { exclusive: true });
    await publish();
    await connection.close();
    counts['AMQP connections']++;
  });
}
