import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertTables } from './agreement.js';
import { simulateTable, tableKinds } from './simulation.js';

for (const kind of tableKinds)
  test(`a table equals its upstream for 4 seeds: ${kind}`, () => assertTables(kind, 4, ['live tables compared']));

test('a row that slips between pages stays although the list has had a single page before', async () => {
  assert.equal((await simulateTable('cursor', 14)).failure, undefined);
});

test('an empty table is stale after an unreadable message', async () => {
  assert.equal((await simulateTable('WebSocket', 59)).failure, undefined);
});

test('a seed of the tables replays identically', async () => {
  assert.deepEqual(await simulateTable('Link header', 1), await simulateTable('Link header', 1));
});
