import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import type { Handler } from '@trunkline/publisher/core';
import { MemorySystem } from '../../support/memory-system.js';

/** Opens two tables for `handler`, after another call has ended with `loaded()`. */
async function open(handlerOf: (system: MemorySystem) => Handler, service: object = {}) {
  const warn = mock.method(silentLog, 'warn');
  const system = await MemorySystem.start([{ code: 1, keep: 'lastPerKey', ...service }]);
  const handler = handlerOf(system);
  system.provider().provide(1, (each) => (each.params === 0 ? each.loaded() : handler(each)));
  const client = system.client();
  client.table(1, 0);
  await system.advance(100);
  const [table] = [1, 2].map((params) => client.table(1, params));
  await system.advance(10_000);
  const warnings = warn.mock.calls.filter((call) =>
    /returned without rows or loaded\(\)/.test(String(call.arguments[1])),
  );
  warn.mock.restore();
  return { table: table!, warnings: warnings.length };
}

test('after an early return, the reason of the table and one warning name loaded()', async () => {
  const { table, warnings } = await open(() => () => {});
  assert.deepEqual([table.status, warnings], ['loading', 1]);
  assert.match(table.reason, /loaded\(\)/);
});

test('a load within loadWait, a running handler and an outage cause no warning', async () => {
  const results = [
    await open((system) => (each) => void system.sleep(2000).then(each.loaded)),
    await open((system) => (each) => void system.sleep(8000).then(each.loaded), { loadWait: '9s' }),
    await open((system) => (each) => system.sleep(8000).then(each.loaded)),
    await open(() => (each) => each.stale('down')),
  ];
  for (const { warnings } of results) assert.equal(warnings, 0);
});

test('the reason of a table from provideTable does not name loaded()', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'lastPerKey' }]);
  system.provider().provideTable(1, () => {});
  await system.advance(1000);
  const table = system.client().table(1);
  await system.advance(70_000);
  assert.equal(table.status, 'loading');
  assert.doesNotMatch(table.reason, /loaded\(\)/);
});
