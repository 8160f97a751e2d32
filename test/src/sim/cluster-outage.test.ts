// An owner whose lease may have expired refuses other nodes' requests, and their backoff grows while NATS is down.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

for (const [alone, push] of [
  ['keep', true],
  ['stop', false],
] as const) {
  test(`${push ? 'pushed' : 'provided'} streams are live soon after a NATS outage, with alone: ${alone}`, async () => {
    const system = new ScriptedCluster([{ code: 1, push, params: { properties: { id: { type: 'integer' } } } }]);
    system.alone = alone;
    for (const node of 'ab') await system.start(node);
    if (!push) system.provide(['a', 'b'], 1, () => {});
    await system.wait(SETTLED);
    const { client } = system.client('b');
    const streams = Array.from({ length: 12 }, (_, id) => record(client.subscribe(1, { params: { id } })));
    const live = () => streams.filter((events) => events.findLast((event) => /^(live|stale)/.test(event)) === 'live');
    await system.wait(100);
    for (const node of 'ab') system.log.cut(node);
    await system.wait(21_000);
    assert.equal(live().length, 0);
    for (const node of 'ab') system.log.restore(node);
    await system.wait(3000);
    assert.equal(live().length, streams.length);
  });
}
