import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Handler } from '@trunkline/publisher/core';
import { CENTRE, CODE, observe, standalone, type Topology, topologies } from '../../support/topologies.js';

async function ask({ client, advance }: Topology, options: object = {}): Promise<string[]> {
  const seen = observe(client().subscribe(CODE, options));
  await advance(300);
  return seen.slice(1);
}

function counting(): Handler {
  let calls = 0;
  return () => `answer ${++calls}`;
}

for (const [where, start] of topologies) {
  test(`an answer serves equal requests until it expires ${where}`, async () => {
    const topology = await start({ cache: '5s', deadline: '1h' });
    await topology.provide(counting());
    for (let count = 0; count < 8; count++) assert.deepEqual(await ask(topology), ['answer 1', 'end COMPLETED']);
    assert.deepEqual(await ask(topology, { params: 'other' }), ['answer 2', 'end COMPLETED']);
    await topology.advance(2700);
    assert.deepEqual(await ask(topology), ['answer 3', 'end COMPLETED']);
  });

  test(`each subscriber's filter applies to a cached answer of several responses ${where}`, async () => {
    const topology = await start({ cache: '1m', deadline: '1h', keep: 'last' });
    const requests = await topology.provide((request) => {
      for (const key of ['a', 'b']) request.respond(key, { key });
      request.end();
    });
    assert.deepEqual(await ask(topology, { filter: 'key == "a"' }), ['a', 'end COMPLETED']);
    assert.deepEqual(await ask(topology, { filter: 'key == "b"' }), ['b', 'end COMPLETED']);
    assert.deepEqual(await ask(topology), ['a', 'b', 'end COMPLETED']);
    assert.equal(requests.length, 1);
  });
}

test("a role's filter applies to a cached answer", async () => {
  const roles = { guest: { subscribe: 'all', provide: 'all', filter: 'key == "public"' } };
  const topology = await standalone({ cache: '1m', deadline: '1h' }, { access: { roles, anonymous: 'guest' } });
  const requests = await topology.provide((request) => {
    request.respond('public', { key: 'public' });
    request.respond('secret', { key: 'secret', final: true });
  });
  for (let count = 0; count < 2; count++) assert.deepEqual(await ask(topology), ['public', 'end COMPLETED']);
  assert.equal(requests.length, 1);
});

const uncached: Record<string, Handler> = {
  'a refusal': (request) => void request.refuse(),
  'a failure after a response': (request) => void (request.respond('a') && request.end({ exit: 1 })),
  'an answer with a gap': (request) => void (request.respond('a') && request.gap() && request.end()),
  'a stale answer': (request) => void (request.respond('fallback') && request.stale('down') && request.end()),
  'an answer above maxKept': () => 'x'.repeat(2000),
};
for (const [what, handler] of Object.entries(uncached)) {
  test(`${what} is not cached`, async () => {
    const topology = await standalone({ cache: '1m', deadline: '1h', limits: { maxKept: 1000 } });
    const requests = await topology.provide(handler);
    await ask(topology);
    await ask(topology);
    assert.equal(requests.length, 2);
    assert.equal(topology.system.dispatchers.get(CENTRE)!.core.memory.cache.bytes, 0);
  });
}

test('a reload empties the cache only if the service has changed', async () => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  await topology.provide(counting());
  const answerAfter = async (...services: object[]) => {
    await topology.system.reload(CENTRE, services);
    return (await ask(topology))[0];
  };
  await ask(topology);
  assert.equal(await answerAfter({ code: CODE, cache: '1m', deadline: '1h' }, { code: 99 }), 'answer 1');
  assert.equal(await answerAfter({ code: CODE, cache: '2m', deadline: '1h' }), 'answer 2');
  assert.equal(await answerAfter({ code: '1-10' }), 'answer 3');
  assert.equal(topology.system.dispatchers.get(CENTRE)!.core.memory.cache.bytes, 0);
});

test('an answer that began before a reload added the cache is not cached', async () => {
  const topology = await standalone({});
  const requests = await topology.provide((request) => void request.respond('first'));
  await ask(topology);
  await topology.system.reload(CENTRE, [{ code: CODE, cache: '1m', deadline: '1h' }]);
  requests[0]!.respond('last', { final: true });
  await topology.advance(300);
  assert.deepEqual(await ask(topology), ['first']);
  assert.equal(requests.length, 2);
});

test('a range forgets the answers of a code that has had its own entry', async () => {
  const range = { code: '1-10', cache: '1m', deadline: '1h' };
  const topology = await standalone(range);
  await topology.provide(counting());
  await ask(topology);
  await topology.system.reload(CENTRE, [range, { code: CODE }]);
  await ask(topology);
  await topology.system.reload(CENTRE, [range]);
  assert.equal((await ask(topology))[0], 'answer 3');
});

test('answers stay within their share of the memory limit, and are released when they expire', async () => {
  const topology = await standalone({ cache: '1m', deadline: '1h' });
  const { memory } = topology.system.dispatchers.get(CENTRE)!.core;
  memory.setLimit(16 * 35_000);
  const requests = await topology.provide(() => 'x'.repeat(10_000));
  for (const params of [1, 2, 3, 4, 4, 3, 2]) await ask(topology, { params });
  assert.equal(requests.length, 4);
  await ask(topology, { params: 1 });
  assert.equal(requests.length, 5);
  assert.ok(memory.usage().accounts.cache > 30_000 && memory.usage().accounts.cache <= 35_000);
  await topology.advance(60_000);
  assert.equal(memory.usage().accounts.cache, 0);
});
