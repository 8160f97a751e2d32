// The leases are the only shared record of the terms. A node must not reuse a term that has vanished with them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { leaseOf } from '../cluster/fixtures.js';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const LEASE = 6000;

async function twoNodes() {
  const system = new ScriptedCluster([{ code: 1 }]);
  for (const node of 'ab') await system.start(node);
  system.provide(['a', 'b'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const events = record(system.client('b').client.subscribe(1));
  await system.wait(100);
  return { system, events, lease: (node: string) => system.log.newest(node)!.lease! };
}

test('a node that was cut off and finds no lease starts a new history, which other nodes adopt', async () => {
  const { system, events, lease } = await twoNodes();
  const { history } = lease('a');
  system.log.cut('b');
  await system.wait(LEASE);
  system.log.cut('a');
  system.log.wipe();
  for (const node of 'ba') {
    system.log.restore(node);
    await system.wait(2 * LEASE);
  }
  assert.notEqual(lease('b').history, history);
  assert.equal(lease('a').history, lease('b').history);
  assert.ok(events.includes('gap 0 history lost'), events.join());
  assert.equal(events.at(-1), 'x');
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
