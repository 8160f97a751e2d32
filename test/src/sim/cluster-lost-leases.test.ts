// The leases are the only shared record of the terms. A node must not reuse a term that has vanished with them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { leaseOf } from '../cluster/fixtures.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const LEASE = 6000;

async function twoNodes(alone: 'keep' | 'stop' = 'stop') {
  const system = new ScriptedCluster([{ code: 1 }]);
  system.alone = alone;
  for (const node of 'ab') await system.start(node);
  system.provide(['a', 'b'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const events = record(system.client('b').client.subscribe(1));
  await system.wait(100);
  return { system, events, lease: (node: string) => system.log.newest(node)!.lease! };
}

for (const alone of ['keep', 'stop'] as const) {
  for (const outage of [2000, 60_000]) {
    test(`sessions stay open if NATS returns empty after ${outage} ms, with alone: ${alone}`, async () => {
      const { system, events } = await twoNodes(alone);
      for (const node of 'ab') system.log.cut(node);
      system.log.wipe();
      await system.wait(outage);
      for (const node of 'ab') system.log.restore(node);
      await system.wait(2 * LEASE);
      assert.ok(!events.includes('disconnected'), events.join());
      assert.ok(events.includes('gap 0 history'), events.join());
      assert.equal(events.at(-1), 'x');
    });
  }
}

test('a node that was cut off and finds no lease skips the terms that were used without it', async () => {
  const { system, lease } = await twoNodes();
  system.log.cut('b');
  // Each of these makes the other node skip terms too.
  for (let wipes = 0; wipes < 3; wipes++) {
    system.log.wipe();
    await system.wait(2 * LEASE);
  }
  const { history, term } = lease('a');
  system.nodes.get('a')!.process.kill();
  system.log.wipe();
  system.log.restore('b');
  await system.wait(2 * LEASE);
  assert.equal(lease('b').history, history);
  assert.ok(system.log.entries.every((entry) => entry.lease!.term > term));
});

test('a node that is still cut off continues above a position from a node that has skipped many terms', async () => {
  const { system, lease } = await twoNodes('keep');
  await system.stop('a');
  const first = system.client('b').client.subscribe(1);
  system.log.cut('b');
  await system.wait(60_000);
  const after = (lease('b').term + 11_000) * 2 ** 32;
  record(system.client('b').client.subscribe(1, { start: { after, epoch: first.epoch } }));
  await system.wait(100);
  system.log.restore('b');
  await system.wait(LEASE);
  assert.ok(lease('b').term * 2 ** 32 > after);
});

test('a node that was cut off keeps the history of a node that has stayed in contact', async () => {
  const { system, lease } = await twoNodes();
  const { history } = lease('a');
  system.log.cut('b');
  system.log.wipe();
  await system.wait(LEASE / 2);
  system.log.restore('b');
  await system.wait(2 * LEASE);
  assert.deepEqual([lease('a').history, lease('b').history], [history, history]);
});

test('nodes in contact keep their sessions, and skip the terms of changes that they had yet to read', async () => {
  const { system, events, lease } = await twoNodes();
  const { history, term } = lease('a');
  system.log.append('c', leaseOf('c', { history, term: term + 3 }), 0);
  system.log.wipe();
  await system.wait(2 * LEASE);
  assert.ok(system.log.entries.every((entry) => entry.lease!.term > term + 3));
  assert.equal(lease('b').history, history);
  assert.equal(events.filter((event) => event === 'accepted').length, 1);
});
