import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timer } from '@trunkline/proto/internal';
import { QUEUE, settled, startQueueSystem } from '../support/memory-queue-system.js';

const COUNT = 6;
/** Blocking CPU time per message, in milliseconds. The total for all messages exceeds the `ackTimeout`. */
const COMPUTES = 8000;

test('sends each acknowledgement of a CPU-bound handler before starting the next message', async () => {
  const system = await startQueueSystem({ ackTimeout: '20s' });
  const provider = system.provider();
  const got: unknown[] = [];
  const acknowledged: number[] = [];
  await settled(system, provider.publishMany(QUEUE, new Array(COUNT).fill({ body: 'work' })));
  const client = system.client();
  client.consume(QUEUE, { group: 'g' }, ({ sequence, redelivered }) => {
    got.push([sequence, redelivered]);
    acknowledged.push(system.wire.filter(({ type }) => type === 'ACK').length);
    system.server.runtime.time += COMPUTES;
  });
  await system.advance(2 * COUNT * COMPUTES);
  assert.deepEqual(
    got,
    Array.from({ length: COUNT }, (_, index) => [index + 1, false]),
  );
  assert.deepEqual(acknowledged, [0, 1, 2, 3, 4, 5]);
  await client.close();
});

for (const kind of ['loop', 'handler that awaits first']) {
  test(`a CPU-bound ${kind} yields to the event loop between messages`, async () => {
    const system = await startQueueSystem({ ackTimeout: '20s' });
    const acknowledged: number[] = [];
    await settled(system, system.provider().publishMany(QUEUE, new Array(COUNT).fill({ body: 'work' })));
    const { runtime } = system.server;
    let hasYielded = true;
    const turn = new Timer({ onTimer: () => (hasYielded = true) });
    const work = () => {
      if (hasYielded) acknowledged.push(system.wire.filter(({ type }) => type === 'ACK').length);
      hasYielded = false;
      runtime.timers.start(turn, 0);
      runtime.time += COMPUTES;
    };
    const client = system.client();
    const loop = async () => {
      for await (const _ of client.consume(QUEUE, { group: 'g' })) work();
    };
    if (kind === 'loop') void loop();
    else client.consume(QUEUE, { group: 'g' }, () => Promise.resolve().then(work));
    await system.advance(2 * COUNT * COMPUTES);
    assert.deepEqual(acknowledged, [0, 1, 2, 3, 4, 5]);
    await client.close();
  });
}

test('yields after the first slow job that follows quick ones', async () => {
  const system = await startQueueSystem({ ackTimeout: '20s' });
  await settled(system, system.provider().publishMany(QUEUE, new Array(16).fill({ body: 'work' })));
  const { runtime } = system.server;
  let hasYielded = true;
  const turn = new Timer({ onTimer: () => (hasYielded = true) });
  const yields: boolean[] = [];
  system.client().consume(QUEUE, { group: 'g' }, ({ sequence }) => {
    if (sequence <= 8) return;
    yields.push(hasYielded);
    hasYielded = false;
    runtime.timers.start(turn, 0);
    runtime.time += COMPUTES;
  });
  await system.advance(20 * COMPUTES);
  assert.deepEqual(yields, new Array(8).fill(true));
});

test('a burst of quick jobs shares its acknowledgement', async () => {
  const system = await startQueueSystem();
  await settled(system, system.provider().publishMany(QUEUE, new Array(200).fill({ body: 'work' })));
  system.client().consume(QUEUE, { group: 'g' }, () => {});
  await system.advance(100);
  assert.equal(system.server.owner.queues.find(QUEUE)!.depth, 0);
  assert.ok(system.wire.filter(({ type }) => type === 'ACK' || type === 'EXTEND').length <= 4);
});
