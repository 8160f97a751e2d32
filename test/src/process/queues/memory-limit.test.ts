import assert from 'node:assert/strict';
import type { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { until } from '../../support/wait.js';
import { amqpBacklog, LimitedDispatcher, MIB, nativeBacklog } from './memory-limit.js';

const limit = 256 * MIB;
const linux = requires('linux');
const backlog = { limit, publishers: 4, queues: 40, messages: 1280, size: 65_536 };

test('a durable backlog larger than the memory limit stays on disk', linux, async (context) => {
  await amqpBacklog(context, { ...backlog, durable: true, fanout: false });
});

test('SDK publishers wait for consumers when in-memory queues reach the memory limit', linux, async (context) => {
  assert.ok((await nativeBacklog(context, { ...backlog, storage: 'memory' })).alarms > 0);
});

test(
  'the memory alarm is reported everywhere, and a purge clears it and returns the memory',
  linux,
  async (context) => {
    const dispatcher = await LimitedDispatcher.start(context, 384 * MIB);
    const [operator, publisher] = [await dispatcher.channel(), await dispatcher.channel()];
    const queues = ['one', 'two'];
    for (const queue of queues) {
      await operator.assertQueue(queue, { durable: false });
      await operator.bindQueue(queue, 'amq.fanout', '');
    }
    const before = dispatcher.resident('VmRSS');
    const events: string[] = [];
    const connection = publisher.connection as unknown as EventEmitter;
    const blocked = new Promise((resolve) => connection.once('blocked', resolve));
    connection.on('blocked', (reason) => events.push(reason)).on('unblocked', () => events.push('unblocked'));
    const body = Buffer.alloc(10_000);
    while (events.length === 0) {
      for (let count = 0; count < 200; count++) publisher.publish('amq.fanout', '', body);
      await Promise.race([blocked, publisher.waitForConfirms()]);
    }
    assert.deepEqual(events, ['low on memory']);
    const { alarm, queues: queued } = await dispatcher.memory();
    const { messageCount } = await operator.checkQueue('one');
    assert.equal(alarm, true);
    assert.ok(queued < messageCount * body.length * 1.1, 'both queues share one copy of each body');
    assert.match(await (await dispatcher.get('/metrics')).text(), /^trunkline_memory_alarm 1$/m);
    const { items } = (await (await dispatcher.get('/api/overview')).json()) as { items: { kind: string }[] };
    assert.equal(items[0]?.kind, 'memory');
    const login = { authorization: `Basic ${btoa('guest:guest')}` };
    const check = await dispatcher.get('/api/health/checks/alarms', login);
    assert.equal(check.status, 503);
    assert.match(await check.text(), /"resource":"memory"/);

    const full = dispatcher.resident('VmRSS');
    for (const queue of queues) await operator.purgeQueue(queue);
    await publisher.waitForConfirms();
    assert.equal(events.at(-1), 'unblocked');
    assert.equal((await dispatcher.get('/api/health/checks/alarms', login)).status, 200);
    await until(() => dispatcher.resident('VmRSS') < (before + full) / 2, 'half of the memory is returned', 30_000);
    dispatcher.assertWithinLimit();
  },
);
