import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queueDefaults } from '@trunkline/dispatcher/internal';
import { encodeMessage, Type } from '@trunkline/proto/internal';
import { DefinitionsImport } from '../../../../../dispatcher/dist/amqp/broker/definitions/import.js';
import { MemoryAmqpBroker } from '../../../support/memory-amqp-broker.js';
import { CODE, MemoryQueueEngine } from '../../../support/memory-queue-engine.js';

const LIMIT = 5000;

for (const manualStart of [true, false]) {
  test(`a delayed job outlasts a slow ${manualStart ? 'start, as does its queue with x-expires' : 'broker on a running engine'}`, async () => {
    const world = await MemoryAmqpBroker.start();
    const engine = world.queues;
    const route = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'work' };
    const wait = { name: 'wait', arguments: { 'x-message-ttl': LIMIT, 'x-expires': 2 * LIMIT, ...route } };
    new DefinitionsImport(world.broker).runSync({ queues: [wait, { name: 'work' }] });
    const job = encodeMessage({ type: Type.PUBLISH, code: 0 }, 'job', { key: 'wait' });
    world.broker.publishTo({ vhost: '/', name: '' }, job, { stored() {}, refused() {} });
    await engine.settle();
    world.broker.close();
    engine.manualStart = manualStart;
    await engine.crash();
    const depths = () => ['wait', 'work'].map((name) => engine.queues.named('/', name)?.queue.depth);
    await engine.advance(3 * LIMIT);
    world.open();
    if (manualStart) await engine.advance(3 * LIMIT);
    assert.deepEqual(depths(), [1, 0]);
    engine.queues.start();
    await engine.advance(1.5 * LIMIT);
    assert.deepEqual(depths(), [0, 1]);
    await engine.advance(LIMIT);
    assert.deepEqual(depths(), [undefined, 1]);
  });
}

for (const option of ['messageTtl', 'maxAge', 'retain']) {
  for (const isRaised of [true, false]) {
    test(`${option} waits for the start, and then has its ${isRaised ? 'new' : 'stored'} value`, async () => {
      const engine = await MemoryQueueEngine.start({ [option]: LIMIT });
      const before = engine.consume('work');
      await engine.store('job');
      if (option === 'retain') void before.ack(1);
      await engine.advance(100);
      engine.manualStart = true;
      await engine.crash();
      const consumer = engine.consume('work');
      await engine.advance(3 * LIMIT);
      assert.deepEqual([engine.queue.depth, consumer.got], [1, []]);
      if (isRaised)
        engine.queues.configure([{ code: CODE, name: 'jobs', options: { ...queueDefaults, [option]: 100 * LIMIT } }]);
      engine.queues.start();
      await engine.advance(LIMIT);
      assert.equal(engine.queue.depth, isRaised ? 1 : 0);
      assert.deepEqual(consumer.sequences, isRaised && option !== 'retain' ? [1] : []);
    });
  }
}
