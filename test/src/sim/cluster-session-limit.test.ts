import assert from 'node:assert/strict';
import { test } from 'node:test';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

test('a node that has reached maxSessions refuses clients but serves other nodes', async () => {
  const system = new ScriptedCluster([{ code: 1 }]);
  await system.start('a', { session: { maxSessions: 1 } });
  system.provide(['a'], 1, (subscription) => void subscription.respond('answer'));
  await system.wait(SETTLED);
  await system.start('b');
  await system.wait(SETTLED);
  const [refused, served] = ['a', 'b'].map((node) => record(system.client(node).client.subscribe(1)));
  await system.wait(SETTLED);
  assert.ok(served!.includes('answer'), served!.join());
  assert.ok(!refused!.includes('accepted'), refused!.join());
});
