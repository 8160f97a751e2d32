// Automatic dead letter queues, and pushes that are confirmed after they are recorded.
import { setTimeout as pause } from 'node:timers/promises';
import { PermanentError } from '@trunkline/subscriber';
import { openDispatcher, order, orders, range, repeat } from './setup.mjs';

const POSTED_ORDERS = 2000;
const queuesOf = (...codes) => codes.map((code) => ({ code, kind: 'queue' }));

const fail = () => {
  throw new PermanentError('the customer does not exist');
};

/** @param other The queue and the handler of the baseline. */
const deadLetters = (name, baseline, other) => ({
  name,
  title: 'keeping N failed jobs by default',
  baseline,
  unit: 'job at the dispatcher',
  sizes: [3000, 30_000],
  async open(size, stack) {
    const { provider, client, serverCpu } = await openDispatcher(stack, {
      dataDirectory: 'data',
      services: [...queuesOf(1, 3), { code: 2, kind: 'queue', deadLetter: other.deadLetter }],
    });
    const { queues } = client.plain;
    const jobs = orders(size).map((body) => ({ body }));
    const side = async (code, handler) => {
      const consumer = client.plain.consume(code, { group: 'workers', concurrency: 100 }, handler);
      consumer.on('error', () => {});
      await consumer.accepted();
      const isEmpty = async () => (await queues.list()).find((queue) => queue.code === code).messages === 0;
      return serverCpu(async () => {
        await provider.plain.publishMany(code, jobs);
        while (!(await isEmpty())) await pause(50);
        return size;
      });
    };
    return { trunkline: await side(1, fail), baseline: await side(2, other.handler) };
  },
});

const recordedPush = {
  name: 'recorded-push',
  title: 'a recorded push, N orders per post',
  baseline: 'a post to a queue',
  unit: 'order at the dispatcher',
  sizes: [1, 100],
  async open(size, stack) {
    const { fetch, serverCpu } = await openDispatcher(stack, {
      dataDirectory: 'data',
      services: [{ code: 1, push: true, params: { properties: {} }, record: 2 }, ...queuesOf(2, 3)],
    });
    const body = range(size, (n) => `${JSON.stringify({ body: order(n) })}\n`).join('');
    const post = (path) => fetch(path, { type: 'application/x-ndjson', body });
    const side = (path) =>
      serverCpu(async () => size * (await repeat(Math.max(200, POSTED_ORDERS / size), 16, () => post(path))));
    return { trunkline: side('/services/1/publish'), baseline: side('/queues/3') };
  },
};

export default [
  deadLetters('dead-letters', 'a named dead letter queue', { deadLetter: 3, handler: fail }),
  deadLetters('failed-jobs', 'jobs that succeed', { handler() {} }),
  recordedPush,
];
