import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';

const CENTRE = 'tcp://127.0.0.1:7400';
const MIDDLE = 'tcp://127.0.0.1:7401';
const EDGE = 'tcp://127.0.0.1:7402';

/** A chain of three dispatchers with a subscriber at each relay. `link` is the middle one's end of its connection. */
async function startChain(options: object = {}) {
  const world = new MemoryRelays();
  await world.start(CENTRE, [{ code: 1 }]);
  await world.start(MIDDLE, [{ code: 1, providers: [relayTo(CENTRE)], ...options }]);
  await world.start(EDGE, [{ code: 1, providers: [relayTo(MIDDLE)], ...options }]);
  const link = world.network.links(CENTRE)[0]!;
  const provider = new Provider();
  provider.provide(1, () => {});
  provider.attach(world.dial(CENTRE));
  const seen = [MIDDLE, EDGE].map((address) => {
    const changes: string[] = [];
    let last = '';
    new Client(world.dial(address)).subscribe(1).on('status', ({ state }) => {
      if (state !== last) changes.push(state);
      last = state;
    });
    return changes;
  });
  await world.advance(500);
  const assertChanges = (expected: string[]) => {
    for (const events of seen) assert.deepEqual(events.splice(0), expected);
  };
  assertChanges(['live']);
  return { world, link, assertChanges };
}

for (const probeAfter of ['10s', '1s', '0s']) {
  test(`relayed streams are stale for as long as the link is silent, with probeAfter ${probeAfter}`, async () => {
    const { world, link, assertChanges } = await startChain({ probeAfter });
    for (const end of [link, link.peer!]) end.pause();
    await world.advance(8000);
    assertChanges(['stale']);
    assert.match(world.warnings.join(), /the upstream dispatcher is not responding/);
    await world.advance(40_000);
    assertChanges([]);
    for (const end of [link, link.peer!]) end.resume();
    await world.advance(30_000);
    assertChanges(['live']);
  });
}

test('relayed streams are stale while the link carries only the heartbeats of the central dispatcher', async () => {
  const { world, link, assertChanges } = await startChain();
  link.pause();
  await world.advance(21_000);
  assertChanges(['stale']);
  await world.advance(20_000);
  assertChanges([]);
  link.resume();
  await world.advance(100);
  assertChanges(['live']);
});

test('a value that has waited in a silent link is not delivered as live', async () => {
  const world = new MemoryRelays();
  await world.start(CENTRE, [{ code: 1, keep: 'last' }]);
  await world.start(EDGE, [{ code: 1, providers: [relayTo(CENTRE)] }]);
  const link = world.network.links(CENTRE)[0]!;
  const provider = new Provider();
  let respond = (_value: number) => {};
  provider.provide(1, (request) => {
    respond = (value) => void request.respond(value);
    respond(0);
  });
  provider.attach(world.dial(CENTRE));
  const seen: string[] = [];
  const subscription = new Client(world.dial(EDGE)).subscribe(1, {}, (message) => {
    seen.push(`${subscription.state} ${message.text()}`);
  });
  await world.advance(500);
  for (const end of [link, link.peer!]) end.pause();
  for (const value of [1, 2, 3]) {
    respond(value);
    await world.advance(4000);
  }
  for (const end of [link, link.peer!]) end.resume();
  await world.advance(500);
  assert.deepEqual(
    seen.filter((each) => each.startsWith('live')),
    ['live 0'],
  );
  assert.deepEqual([seen.at(-1), subscription.state], ['stale 3', 'live']);
});

test('an idle stream stays live on a working link', async () => {
  const { world, assertChanges } = await startChain();
  await world.advance(120_000);
  assertChanges([]);
});
