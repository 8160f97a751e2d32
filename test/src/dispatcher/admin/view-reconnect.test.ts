import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto/internal';
import { acceptance, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { FRONT, MemorySystem } from '../../support/memory-system.js';

const params = { show: 'sessions', every: '1s' };

for (const event of ['a cut connection', 'a restart']) {
  test(`a live view that has been open for two minutes continues at once after ${event}`, async () => {
    const system = await MemorySystem.start([{ code: 100 }]);
    const updates: number[] = [];
    const view = system.client().subscribe(0, { params }, () => {
      updates[updates.length - 1]!++;
    });
    const epochs = new Set<string>();
    view.on('accepted', ({ epoch }) => {
      epochs.add(epoch.join());
      updates.push(0);
    });
    await system.advance(120_000);
    system.server.network.cut(FRONT);
    await system.settle();
    if (event === 'a restart') await system.server.restart();
    else system.server.network.restore(FRONT);
    await system.advance(5000);
    assert.equal(epochs.size, 2);
    assert.ok(updates[0]! >= 119 && updates[1]! >= 4, String(updates));
  });
}

test('a live view continues above the position of a client that knows no epoch', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  const watcher = await made.peer();
  watcher.request(0, 1, { params, start: { from: payload.StartFrom.AFTER, sequence: 120, epoch: new Uint8Array(0) } });
  await made.settle();
  assert.deepEqual(
    watcher.take('RESPONSE').map(({ sequence }) => sequence),
    [121],
  );
  assert.notEqual(acceptance(watcher).epoch.length, 0);
});
