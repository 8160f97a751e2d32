import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { MemorySystem } from '../../support/memory-system.js';

const SIZE = 50_000;

test('params that fill the memory are named by the memory problem, and refuse no stream', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'last' }]);
  const { memory } = system.server.dispatcher.core;
  memory.setLimit(20 * SIZE);
  system.provider().provide(1, (subscription) => void subscription.respond(1));
  const [page, operator] = [system.client(), system.client()];
  let answered = 0;
  const open = async (from: number, to: number) => {
    for (let index = from; index < to; index++)
      page.subscribe(1, { params: `${index}`.padEnd(SIZE - 2) }, () => void answered++);
    await system.advance(2000);
  };
  const problem = async () => {
    const answer = operator.request(0, { params: { show: 'overview' } });
    await system.advance(1000);
    return ((await answer).json() as Overview).items.find(({ kind }) => kind === 'memory');
  };
  await open(0, 10);
  assert.equal(await problem(), undefined);
  await open(10, 30);
  assert.deepEqual([answered, memory.usage().accounts.params], [30, 30 * SIZE]);
  const { text, severity, advice } = (await problem())!;
  assert.match(text, /memory is low: .* by params of streams/);
  assert.deepEqual([severity, advice.includes('limits.maxParams')], ['warning', true]);
  void page.close();
  await system.advance(2000);
  assert.deepEqual([memory.usage().accounts.params, await problem()], [0, undefined]);
});
