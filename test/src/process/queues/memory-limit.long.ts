import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { amqpBacklog, MIB, nativeBacklog } from './memory-limit.js';

const limit = 512 * MIB;
const linux = requires('linux');
/** 100 publishers send 2 GiB in total. */
const backlog = { limit, publishers: 100, queues: 200, messages: 1311, size: 16_384 };

test('100 publishers fan out to 1,500 transient queues within the memory limit', linux, async (context) => {
  const load = { limit, publishers: 100, queues: 1500, messages: 50, size: 8 };
  await amqpBacklog(context, { ...load, durable: false, fanout: true });
});

test('2 GiB go into 200 durable AMQP queues within the memory limit', linux, async (context) => {
  await amqpBacklog(context, { ...backlog, durable: true, fanout: false });
});

test('2 GiB pass through 200 transient AMQP queues within the memory limit', linux, async (context) => {
  assert.ok((await amqpBacklog(context, { ...backlog, durable: false, fanout: false })).alarms > 0);
});

test('messages of 20 MiB from 50 AMQP publishers stay within the memory limit', linux, async (context) => {
  const load = { limit, publishers: 50, queues: 2, messages: 2, size: 20 * MIB };
  await amqpBacklog(context, { ...load, durable: true, fanout: false });
});

for (const storage of ['disk', 'memory'] as const) {
  test(
    `2 GiB from SDK publishers pass through 200 ${storage} queues within the memory limit`,
    linux,
    async (context) => {
      await nativeBacklog(context, { ...backlog, storage });
    },
  );
}
