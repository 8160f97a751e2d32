// The ring of a service with `"serves": "events"` across changes of the stream's owner.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NODES = ['a', 'b', 'c'];

/** Starts a feed that sends the same numbered events to every run of its handler, and a subscriber at each node. */
async function start() {
  const system = new ScriptedCluster([{ code: 1, serves: 'events', keep: { ring: 1000 } }]);
  system.alone = 'keep';
  for (const node of NODES) await system.start(node);
  const runs = new Set<{ respond(body: string): unknown }>();
  system.provide(NODES, 1, (subscription) => {
    runs.add(subscription);
    return () => void runs.delete(subscription);
  });
  await system.wait(SETTLED);
  for (const node of NODES) system.client(node).client.subscribe(1, {}, () => {});
  await system.wait(500);
  let number = 0;
  const send = async (count: number) => {
    for (let left = count; left > 0; left--) {
      const body = String(++number);
      for (const run of runs) system.world.later(0, () => run.respond(body));
      await system.wait(500);
    }
  };
  const snapshotAt = async (node: string) => {
    const events = record(system.client(node).client.subscribe(1));
    await system.wait(100);
    return events.filter((event) => /^(gap|\d)/.test(event));
  };
  const owner = NODES.find((node) => system.nodes.get(node)!.dispatcher.registry.placement!.isHere(1, ''))!;
  return { system, owner, runs, send, snapshotAt };
}

test('a snapshot repeats no event after two nodes have owned the stream at once', async () => {
  const { system, owner, runs, send, snapshotAt } = await start();
  await send(4);
  system.cutOff(owner);
  await send(30);
  assert.equal(runs.size, 2);
  system.network.heal();
  system.log.restore(owner);
  await send(30);
  assert.equal(runs.size, 1);
  for (const node of NODES) {
    const [gap, ...events] = await snapshotAt(node);
    const rising = [...new Set(events)].sort((one, other) => Number(one) - Number(other));
    assert.deepEqual([node, gap, events, events.at(-1)], [node, 'gap 0 history', rising, '64']);
  }
});

test('the ring keeps the events of the old owner if the nodes follow the new one from its first event', async () => {
  const { system, owner, send, snapshotAt } = await start();
  await send(2);
  await system.stop(owner);
  await system.wait(SETTLED);
  await send(2);
  for (const node of NODES.filter((each) => each !== owner))
    assert.deepEqual(await snapshotAt(node), ['gap 0 history', '1', '2', '3', '4']);
});

test('a reload that turns events into a table ends their gaps at a node that does not own the stream', async () => {
  const system = new ScriptedCluster([{ code: 1 }]);
  for (const node of 'ab') await system.start(node);
  await system.wait(SETTLED);
  system.provide(['a'], 1, (run) => {
    for (const key of 'xyy') run.respond(key, { key });
  });
  const { client } = system.client('b');
  record(client.subscribe(1));
  await system.wait(1000);
  for (const node of 'ba') system.reload(node, [{ code: 1, keep: 'lastPerKey' }]);
  await system.wait(5000);
  const events = record(system.client('b').client.subscribe(1));
  await system.wait(1000);
  assert.deepEqual(events, ['accepted', 'live', 'x', 'y']);
});
