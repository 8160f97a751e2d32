// A table at an edge whose upstream dispatcher retains no keys, and so cannot send the rows that the edge has missed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Run } from '@trunkline/publisher/core';
import { relayTo } from '../support/memory-relays.js';
import { addressOf, record, ScriptedCluster } from './scripted-cluster.js';

/** Starts the chain "a", "b" and "c", of which "a" is the central dispatcher. */
async function chain(...[a, b, c]: string[]) {
  const system = new ScriptedCluster([{ code: 1, keep: a, retry: true }], true);
  system.world.drainsMicrotasks = true;
  system.servicesOf.set('b', [{ code: 1, keep: b, linger: '0s', providers: [relayTo(addressOf('a'))] }]);
  system.servicesOf.set('c', [{ code: 1, keep: c, providers: [relayTo(addressOf('b'))] }]);
  for (const node of 'abc') await system.start(node);
  const runs: Run[] = [];
  system.provide(['a'], 1, (run) => {
    runs.push(run);
    run.live();
  });
  const read = async (node: string) => {
    const events = record(system.client(node).client.subscribe(1, { removals: true }));
    await system.wait(2000);
    return events;
  };
  const send = (...keys: string[]) => {
    for (const key of keys) runs.at(-1)!.respond(key, { key });
  };
  const complete = (...keys: string[]) => {
    send(...keys);
    runs.at(-1)!.loaded();
    return system.wait(2000);
  };
  const restart = () => {
    runs.at(-1)!.end({ code: 'REFUSED', retryable: true });
    return system.wait(5000);
  };
  return { system, runs, read, send, complete, restart };
}

for (const when of ['before', 'during'] as const) {
  test(`a second edge reports rows as lost if the provider completes its table ${when} the first one's loss`, async () => {
    const { system, read, send, complete, restart } = await chain('none', 'lastPerKey', 'lastPerKey');
    await read('a');
    await read('c');
    if (when === 'before') await complete('x');
    else send('x');
    await system.wait(1000);
    system.network.block('a', 'b');
    if (when === 'during') await complete('y');
    else send('y');
    await system.wait(1000);
    system.network.unblock('a', 'b', true);
    await system.wait(5000);
    assert.deepEqual(await read('c'), ['accepted', 'live', 'gap 0 history', 'x']);

    await restart();
    await complete('y', 'z');
    assert.deepEqual(await read('c'), ['accepted', 'live', 'y', 'z']);
  });
}

test('the marker of a run that an edge has rejoined midway neither deletes its rows nor completes them', async () => {
  const { system, read, complete, restart } = await chain('lastPerKey', 'none', 'lastPerKey');
  const early = await read('c');
  await read('a');
  await complete('x', 'y');
  await system.stop('b');
  await system.start('b');
  await system.wait(10_000);
  // As `provideTable` does after an outage: the differences, and another marker.
  await complete('z');
  assert.deepEqual(
    early.filter((event) => event.startsWith('-')),
    [],
  );
  assert.deepEqual(await read('c'), ['accepted', 'live', 'gap 0 history', 'x', 'y', 'z']);

  await restart();
  await complete('y', 'z');
  assert.deepEqual(await read('c'), ['accepted', 'live', 'y', 'z']);
});

for (const keeps of [
  ['none', 'lastPerKey', 'lastPerKey'],
  ['last', 'lastPerKey', 'lastPerKey'],
  ['none', 'none', 'lastPerKey'],
]) {
  for (const rows of [[], ['x', 'y']]) {
    test(`a table of ${rows.length} rows is complete after a link has lost only its marker (${keeps})`, async () => {
      const { system, runs, read, complete } = await chain(...keeps);
      await read('a');
      const table = system.client('c').client.table(1);
      await system.wait(2000);
      for (const key of rows) runs[0]!.respond({ key }, { key });
      await system.wait(1000);
      system.network.block('a', 'b');
      await complete();
      assert.notEqual(table.status, 'live');
      system.network.unblock('a', 'b', true);
      await system.wait(5000);
      assert.deepEqual([table.status, [...table.keys()]], ['live', rows]);
    });
  }
}

test('an edge that opens an empty table after its marker is complete, unless another run has begun', async () => {
  for (const hasRestarted of [false, true]) {
    const { system, read, complete, restart } = await chain('none', 'lastPerKey', 'lastPerKey');
    await read('a');
    await complete();
    if (hasRestarted) await restart();
    const table = system.client('c').client.table(1);
    await system.wait(5000);
    assert.equal(table.status === 'live', !hasRestarted);
  }
});
