// What an edge takes from its central dispatcher (PROTOCOL.md §48).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Handler } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { configure } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone } from '../../support/topologies.js';

const FAR = 'tcp://127.0.0.1:7420';
const RING = { keep: { ring: 10 } };
const range = (from: string, options: object = {}) => [{ code: '1-99', ...options, providers: [relayTo(from)] }];

/** The first letter of a response is its key. */
const sendAll: Handler = (run) => {
  for (const text of ['a1', 'b1', 'a2']) run.respond(text, { key: text[0]! });
  run.loaded();
};

async function start(atCentre: object, atEdge: object = {}, defaults: object = {}) {
  const { system, provide, advance, nearClient } = await standalone(atCentre);
  const runs = await provide(sendAll);
  const client = (address = EDGE) => new Client(dial(system, address));
  /** Subscribes, and returns the responses and gaps of the snapshot. */
  const snapshot = async (address = EDGE) => {
    const lines = observe(client(address).subscribe(CODE));
    await advance(1000);
    return lines.filter((line) => line !== 'live').join(' ');
  };
  const table = (address = EDGE) => client(address).table(CODE, undefined, { decode: (message) => message.text() });
  const definitionAt = (address = EDGE) => system.dispatchers.get(address)!.registry.service(CODE)!.definitionOf(CODE);
  observe(nearClient().subscribe(CODE));
  await system.start(EDGE, range(CENTRE, atEdge), { defaults });
  await advance(500);
  return { system, advance, runs, client, snapshot, table, definitionAt };
}

const RETAINED = [
  [{ keep: 'last' }, 'a2'],
  [{ keep: 'lastPerKey' }, 'b1 a2'],
  [RING, 'a1 b1 a2'],
] as const;

for (const [options, expected] of RETAINED) {
  const name = JSON.stringify(options);

  test(`a chain of edges without keep retains ${name}`, async () => {
    const { system, snapshot } = await start(options);
    await system.start(FAR, range(EDGE));
    assert.deepEqual([await snapshot(FAR), await snapshot(FAR), await snapshot()], Array(3).fill(expected));
    assert.deepEqual(system.warnings, []);
  });

  test(`a stream that opens before its edge has connected retains ${name}`, async () => {
    const { system, advance, client, snapshot } = await start(options);
    await system.kill(EDGE);
    await system.start(FAR, range(EDGE));
    const early = observe(client(FAR).subscribe(CODE));
    await advance(500);
    await system.start(EDGE, range(CENTRE));
    await advance(10_000);
    assert.deepEqual([early.join(' '), await snapshot(FAR)], [`live ${expected}`, expected]);
  });

  test(`an edge keeps ${name} while the edge before it restarts without a link`, async () => {
    const { system, advance, snapshot } = await start(options);
    await system.start(FAR, range(EDGE));
    await snapshot(FAR);
    await system.kill(CENTRE);
    await system.kill(EDGE);
    await system.start(EDGE, range(CENTRE));
    await advance(10_000);
    assert.match(await snapshot(FAR), new RegExp(`^stale.* ${expected}$`));
  });

  test(`a keep in the defaults of an edge does not replace ${name}`, async () => {
    for (const keep of ['none', 'last', 'lastPerKey', { ring: 1 }]) {
      const { snapshot } = await start(options, {}, { keep });
      assert.deepEqual([await snapshot(), await snapshot()], [expected, expected], JSON.stringify(keep));
    }
  });

  test(`an edge with "keep": "none" does not retain ${name}`, async () => {
    const { snapshot } = await start(options, { keep: 'none' });
    assert.deepEqual([await snapshot(), await snapshot()], ['', '']);
  });
}

for (const before of [{}, { keep: 'last' }, RING]) {
  test(`open streams follow a reload from ${JSON.stringify(before)} to a table`, async () => {
    const { system, advance, snapshot, table, runs } = await start(before);
    await system.start(FAR, range(EDGE));
    await snapshot(FAR);
    await system.reload(CENTRE, [{ code: CODE, keep: 'lastPerKey' }]);
    await advance(5000);
    const tables = [table(), table(FAR)];
    await advance(1000);
    for (const each of tables) assert.deepEqual([each.status, [...each.values()].sort()], ['live', ['a2', 'b1']]);
    assert.equal(await snapshot(FAR), 'b1 a2');
    runs.at(-1)!.respond('', { key: 'b', removed: true });
    await advance(500);
    assert.deepEqual([...tables[1]!.keys()], ['a']);
  });
}

test('open streams follow a reload from events to a value, and back', async () => {
  const { system, advance, snapshot, definitionAt } = await start({});
  await snapshot();
  await system.reload(CENTRE, [{ code: CODE, keep: 'last' }]);
  await advance(5000);
  const [stream] = system.dispatchers.get(EDGE)!.registry.streamsOf(CODE);
  assert.deepEqual([await snapshot(), definitionAt().kind, stream!.relayedKind], ['a2', 'value', undefined]);
  await system.reload(CENTRE, [{ code: CODE }]);
  await advance(5000);
  assert.deepEqual([await snapshot(), definitionAt().kind, stream!.relayedKind], ['', 'events', 'events']);
});

test('a reload that removes keep from an edge does not affect its streams', async () => {
  const { system, advance, table, runs } = await start({ keep: 'lastPerKey' }, { keep: 'lastPerKey' });
  const rows = table();
  await advance(500);
  const statuses: unknown[] = [];
  rows.on('status', (status) => statuses.push(status));
  const { effects } = system.dispatchers.get(EDGE)!.planReload(configure(range(CENTRE), { listen: [EDGE] }));
  await system.reload(EDGE, range(CENTRE));
  await advance(5000);
  assert.deepEqual([effects, statuses, rows.size, runs.length], [[], [], 2, 1]);
});

test('the defaults of an edge apply where they add to what is retained, but turn no events into a value', async () => {
  const keepOf = async (atCentre: object, keep: unknown) => (await start(atCentre, {}, { keep })).definitionAt().keep;
  assert.deepEqual(await keepOf({}, 'last'), { mode: 'last' });
  assert.deepEqual(await keepOf(RING, { ring: 50 }), { mode: 'ring', size: 50 });
  assert.deepEqual(await keepOf({ serves: 'events' }, { ring: 50 }), { mode: 'ring', size: 50 });
  assert.deepEqual(await keepOf({ serves: 'events' }, 'last'), { mode: 'none' });
  assert.deepEqual(await keepOf({ serves: 'calls', deadline: '1m' }, 'last'), { mode: 'none' });
});

test('an edge inherits maxKept, linger and loadWait, unless it sets them', async () => {
  const central = { keep: 'last', linger: '1m', loadWait: '0s', limits: { maxKept: '64MiB' } };
  const own = { linger: '0s', loadWait: '5s', limits: { maxKept: '1MiB' } };
  const optionsOf = async (atEdge: object, defaults: object) => {
    const { linger, loadWait, limits } = (await start(central, atEdge, defaults)).definitionAt();
    return [linger, loadWait, limits.maxKept / 2 ** 20];
  };
  assert.deepEqual(await optionsOf({}, {}), [60_000, 0, 64]);
  assert.deepEqual(await optionsOf(own, {}), [0, 5000, 1]);
  assert.deepEqual(await optionsOf({}, own), [0, 5000, 1]);
});

test('a subscriber resumes at an edge within the inherited linger time, which does not add up', async () => {
  const { system, provide, advance } = await standalone({ ...RING, linger: '1m' });
  await system.start(EDGE, range(CENTRE));
  const runs = await provide((run) => void run.respond('a'));
  const visit = async (options: object) => {
    const subscription = new Client(dial(system, EDGE)).subscribe(CODE, options);
    const seen = observe(subscription);
    await advance(500);
    await subscription.close();
    return { seen: seen.slice(1, -1), start: { after: subscription.sequence, epoch: subscription.epoch } };
  };
  const { start } = await visit({});
  runs[0]!.respond('b');
  await advance(50_000);
  assert.deepEqual((await visit({ start })).seen, ['b']);
  await advance(59_000);
  assert.equal(runs[0]!.over, false);
  await advance(2000);
  assert.equal(runs[0]!.over, true);
});
