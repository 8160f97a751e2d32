import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SendHandler } from '@trunkline/dispatcher';
import { noHandlers } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, observe } from '../../support/topologies.js';

/** Starts providers that answer with their names. By default, the send handler selects those named `south`. */
async function started(names: string[], handler: Partial<SendHandler> = {}) {
  const southern = new Set<string>();
  const pin: SendHandler = { pins: true, choose: (_, up) => up.filter(({ id }) => southern.has(id)), ...handler };
  const system = await MemorySystem.start(
    [{ code: CODE, sendHandler: 'pin', failoverAfter: '1s', retry: true }],
    { modules: { sendHandlers: { pin: { path: './pin.mjs' } } } },
    { ...noHandlers, send: new Map([['pin', pin]]) },
  );
  const connect = async (name: string, isDown = false) => {
    const provider = system.provider();
    await system.advance(100);
    if (name === 'south') southern.add(`session:${[...system.server.owner.peers.keys()].at(-1)}`);
    const offer = provider.provide(CODE, (request) => {
      if (isDown) request.stale('down');
      else request.respond(name);
    });
    await system.advance(1000);
    return offer;
  };
  for (const name of names) await connect(name);
  const subscribe = async () => {
    const seen = observe(system.client().subscribe(CODE));
    await system.advance(1000);
    return () => seen.filter((line) => /^(north|south|west)$/.test(line));
  };
  return { system, connect, subscribe };
}

for (const others of [['north'], ['north', 'west']]) {
  test(`a pinned request waits for its provider beside ${others.join(' and ')}, also after losing it`, async () => {
    const { system, connect, subscribe } = await started(others);
    const answers = await subscribe();
    (await connect('south')).withdraw();
    await system.advance(30_000);
    await connect('south');
    assert.deepEqual(answers(), ['south', 'south']);
  });
}

test('a pinned stream fails over only to a provider that the send handler selects', async () => {
  const { system, connect, subscribe } = await started(['north']);
  await connect('south', true);
  const answers = await subscribe();
  await system.advance(30_000);
  assert.deepEqual(answers(), []);
  await connect('south');
  assert.deepEqual(answers(), ['south']);
});

for (const [what, choose] of [
  ['throws', () => assert.fail('a bug')],
  ['returns no array', async () => []],
] as const) {
  test(`a request waits if a send handler with pins ${what}`, async () => {
    const { system, subscribe } = await started(['north'], { choose: choose as never });
    assert.deepEqual((await subscribe())(), []);
    assert.ok(system.server.owner.core.counters.handlerErrors > 0);
  });
}

test('without pins, the first provider gets a request for which none is selected, with one warning', async (t) => {
  const { system, subscribe } = await started(['north', 'west'], { pins: false });
  const warn = t.mock.method(system.server.owner.core.log, 'warn');
  system.client().subscribe(CODE, { params: 1 }, () => {});
  assert.deepEqual((await subscribe())(), ['north']);
  assert.equal(warn.mock.calls.filter((call) => /pins: true/.test(call.arguments[1])).length, 1);
});
