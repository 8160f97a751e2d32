import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

test('a consumer logs once per outage that the home is unavailable, however often it reconnects', async (t) => {
  const system = new ScriptedCluster([{ code: 2, kind: 'queue', storage: 'memory' }]);
  const warn = t.mock.method(silentLog, 'warn');
  const logged = () => warn.mock.calls.filter((call) => /which stores queue 2/.test(call.arguments[1]!)).length;
  for (const node of 'ab') await system.start(node);
  system.client('b').client.consume(2, { group: 'g' }, () => {});
  for (const outages of [1, 2]) {
    await system.wait(SETTLED);
    system.nodes.get('a')!.process.kill();
    await system.wait(SETTLED);
    await system.stop('b');
    await system.start('b');
    await system.wait(3 * SETTLED);
    assert.equal(logged(), outages);
    await system.start('a');
  }
});
