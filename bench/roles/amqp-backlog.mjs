import { setTimeout as pause } from 'node:timers/promises';
import amqp from 'amqplib';
import { withDeadline } from '../lib/deadline.mjs';
import { DeliveryTally } from '../lib/delivery-tally.mjs';

const BATCH_SIZE = 500;
const PREFETCH = 500;

let publisher;
let consumer;
let type;
let queues = 0;
/** The queue that receives the publishes, with the number of messages published to it and confirmed. */
let target;
let workQueue;

export async function open({ url, queueType = 'classic' }) {
  type = queueType;
  publisher = await (await amqp.connect(url, { noDelay: true })).createConfirmChannel();
  consumer = await (await amqp.connect(url, { noDelay: true })).createChannel();
  await consumer.prefetch(PREFETCH);
}

async function declare(options = {}) {
  const name = `backlog.${++queues}`;
  await publisher.assertQueue(name, { ...options, durable: true, arguments: { 'x-queue-type': type } });
  return { name, published: 0, confirmed: 0 };
}

/** Publishes a message that starts with its number, and waits for the confirm. */
async function publish(size) {
  const body = Buffer.alloc(size, 1);
  body.writeUInt32BE(target.published++);
  await new Promise((resolve, reject) => {
    publisher.sendToQueue(target.name, body, { persistent: true }, (error) => (error ? reject(error) : resolve()));
  });
  target.confirmed++;
}

async function publishSingly({ count, size }) {
  for (let left = count; left > 0; left--) await publish(size);
}

/** Publishes `rate` messages per second regardless of the confirms, so that a slow broker gets the same backlog. */
async function publishSteadily({ count, size, rate }, onPublish) {
  const begin = performance.now();
  let refusal;
  while (target.published < count && refusal === undefined) {
    while (performance.now() < begin + (1000 * target.published) / rate) await pause(1);
    onPublish(target.published);
    publish(size).catch((error) => {
      refusal ??= error;
    });
  }
  await publisher.waitForConfirms();
  if (refusal !== undefined) throw refusal;
}

async function expectLength({ name }, expected) {
  const { messageCount } = await consumer.checkQueue(name);
  if (messageCount !== expected) throw new Error(`${name} has ${messageCount} messages instead of ${expected}`);
}

export async function createWaitQueue({ ttlMs }) {
  workQueue = await declare();
  target = await declare({ messageTtl: ttlMs, deadLetterExchange: '', deadLetterRoutingKey: workQueue.name });
}

/** Sends a steady flow through the wait queue, and waits until all of it has been consumed from the work queue. */
export async function flowThroughWaitQueue(load) {
  const tally = new DeliveryTally(load.count);
  const dueAt = new Float64Array(load.count);
  let peakBacklog = 0;
  let maxLateMs = 0;
  const work = async () => {
    await consumer.consume(workQueue.name, (message) => {
      const job = message.content.readUInt32BE();
      maxLateMs = Math.max(maxLateMs, performance.now() - dueAt[job]);
      consumer.ack(message);
      tally.record(job);
    });
    await publishSteadily(load, (job) => {
      dueAt[job] = performance.now() + load.ttlMs;
      peakBacklog = Math.max(peakBacklog, target.confirmed - tally.deliveries);
    });
    await tally.ended;
    // The reply also shows that the broker has read the last acknowledgement.
    await consumer.checkQueue(workQueue.name);
    tally.verify();
  };
  await withDeadline(work(), load.limitMs, () => `${target.confirmed} confirms, ${tally.progress}`);
  return { deliveries: tally.deliveries, peakBacklog, maxLateMs };
}

export async function createFullQueue({ count, size, maxLength }) {
  target = await declare({ maxLength });
  // The messages that will be dropped arrive singly, as in a steady flow, because a store may keep a batch together.
  await publishSingly({ count, size });
  while (target.published < maxLength) {
    const length = Math.min(BATCH_SIZE, maxLength - target.published);
    await Promise.all(Array.from({ length }, () => publish(size)));
  }
}

/** Publishes `count` messages one at a time, and checks that each has displaced the oldest message. */
export function publishToFullQueue({ count, size, maxLength, limitMs }) {
  const work = async () => {
    await publishSingly({ count, size });
    await expectLength(target, maxLength);
    const dropped = (await consumer.get(target.name, { noAck: true })).content.readUInt32BE();
    if (dropped !== count) throw new Error(`${dropped} messages were dropped instead of ${count}`);
    return { dropped };
  };
  return withDeadline(work(), limitMs, () => `${target.confirmed - maxLength} of ${count} confirms`);
}
