import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BacklogWatch } from '../../../../../dispatcher/dist/admin/health/backlog-watch.js';
import { ack, int, MemoryAmqpBroker, table } from '../../../support/memory-amqp-broker.js';

test('a low priority is stuck only while the higher ones do not move either', async () => {
  const world = await MemoryAmqpBroker.start();
  const one = world.connect();
  await one.queue('q', { args: table({ 'x-max-priority': int(5) }) });
  for (const priority of [0, 5, 5, 5, 5]) one.send('', 'q', 'job', { priority });
  await one.fill('q');
  one.channel.setPrefetch(1, false);
  const worker = await one.consume('q');
  const { queue } = [...world.queues.queues.all()].find(({ queue }) => queue.depth === 1)!;
  const watch = new BacklogWatch(queue, [...queue.groups.values()][0]);
  watch.update(0);
  for (const now of [1000, 2000]) {
    ack(...worker.take());
    await world.settle();
    watch.update(now);
  }
  watch.update(3000);
  assert.deepEqual([watch.oldest, watch.oldestSince], [1, 2000]);
});
