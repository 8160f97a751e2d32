import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CONFIGURED, LEASE, type Node, OperatedCluster } from './operated-cluster.js';

const queues = (...codes: number[]) => codes.map((code) => ({ code, kind: 'queue' }));

/** Starts the home a and the standby c with two queues, and then b, which is next in line, with the given ones. */
async function start(...codesAtB: number[]) {
  const cluster = new OperatedCluster(1);
  const [a, b, c] = cluster.nodes as [Node, Node, Node];
  for (const node of [a, c]) node.settings.services = queues(CONFIGURED, 42);
  b.settings.services = queues(...codesAtB);
  cluster.start(a);
  await cluster.until('start', 'a is the home', () => cluster.home === a);
  for (const node of [b, c]) cluster.start(node);
  await cluster.until('start', 'two standbys', () => cluster.standbys.length === 2);
  await cluster.wait(LEASE);
  const successor = async () => {
    await cluster.until('takeover', 'a new home', () => cluster.home !== undefined);
    return cluster.home!.name;
  };
  return { cluster, a, b, c, successor };
}

for (const end of ['stop', 'kill'] as const) {
  test(`a standby whose file lacks a queue takes over last after a ${end} of the home`, async () => {
    const { cluster, a, b, c, successor } = await start(CONFIGURED, 43);
    assert.match(await cluster.problems(b), /node b is not fit .*: its file lacks queue 42, which node a has/);
    await cluster[end](a);
    assert.equal(await successor(), 'c');
    await cluster[end](c);
    assert.equal(await successor(), 'b');
  });
}

test('a standby is fit again once it has reloaded the queue', async () => {
  const { cluster, a, b, successor } = await start(CONFIGURED);
  b.settings.services = queues(CONFIGURED, 42);
  assert.ok(cluster.reload(b));
  await cluster.wait(LEASE);
  await cluster.stop(a);
  assert.equal(await successor(), 'b');
});
