// Each move of a stream restarts its handler, which may need seconds to send its first event.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WHOLE_SHARE } from '../../../dispatcher/dist/cluster/membership/owner-table.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

const STREAMS = 40;

async function start() {
  const system = new ScriptedCluster([{ code: 1, serves: 'events' }]);
  for (const node of 'abc') await system.start(node);
  const runs = Array<number>(STREAMS).fill(0);
  system.provide([...'abc'], 1, ({ params }) => void runs[(params as { index: number }).index]!++);
  await system.wait(SETTLED);
  const { client } = system.client('a');
  const subscriptions = runs.map((_, index) => client.subscribe(1, { params: { index } }, () => {}));
  await system.wait(SETTLED);
  runs.fill(0);
  return { system, runs, subscriptions };
}

test('nodes that reload the leases and rejoin restart each handler once', async () => {
  const { system, runs, subscriptions } = await start();
  for (const node of 'abc') system.log.cut(node);
  await system.wait(2000);
  system.log.loseWatches();
  for (const node of 'abc') system.log.restore(node);
  await system.wait(2 * SETTLED);
  assert.deepEqual(runs, Array(STREAMS).fill(1));
  assert.ok(subscriptions.every(({ state }) => state === 'live'));
});

test('an evicted node takes its streams back gradually', async () => {
  const { system } = await start();
  system.log.cut('c');
  await system.wait(2 * SETTLED);
  const before = system.log.entries.length;
  system.log.restore('c');
  await system.wait(SETTLED);
  const shares = system.log.entries.slice(before).flatMap(({ node, lease }) => (node === 'c' ? [lease?.share] : []));
  assert.deepEqual([...new Set(shares)], [1, 2, 4, WHOLE_SHARE]);
});
