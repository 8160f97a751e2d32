import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configure } from '../support/memory-dispatcher.js';
import { events, QUEUE, settled, startQueueSystem, stored } from '../support/memory-queue-system.js';

test('a reload adds, changes and removes queues, and a failed reload changes nothing', async () => {
  const system = await startQueueSystem();
  const { dispatcher } = system.server;
  const provider = system.provider();
  const consumer = system.client().consume(QUEUE, { group: 'g', ack: 'manual' }, () => {});
  const seen = events(consumer);
  await settled(system, provider.publish(QUEUE, 'a'));
  const reload = (services: object[]) => system.server.reload(configure(services, { dataDirectory: '/data' }));
  assert.throws(() => reload([{ code: QUEUE, kind: 'queue', storage: 'memory' }, { code: 9 }]), {
    code: 'OPTION_INVALID',
  });
  assert.equal(dispatcher.registry.service(9), undefined);

  const { diff } = reload([
    { code: QUEUE, kind: 'queue', maxMessages: 1 },
    { code: 5000, kind: 'queue' },
  ]);
  assert.deepEqual(diff.live, ['queues']);
  await stored(system);
  assert.deepEqual(seen, ['active']);
  assert.equal(await settled(system, provider.publish(5000, 'x')), 1);
  await assert.rejects(settled(system, provider.publish(QUEUE, 'b')), { code: 'QUEUE_FULL' });

  reload([{ code: 5000, kind: 'queue' }]);
  await stored(system);
  assert.deepEqual(seen, ['active', 'ended', 'end SERVICE_REMOVED']);
  await assert.rejects(settled(system, provider.publish(QUEUE, 'b')), { code: 'UNKNOWN_SERVICE' });
  reload([
    { code: 5000, kind: 'queue' },
    { code: QUEUE, kind: 'queue' },
  ]);
  await stored(system);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 1);
});
