import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { items, member, numbers, QUEUE, startQueueSystem, stored } from '../support/queue-clients.js';
import { requires } from '../support/requirements.js';

const tool = createRequire(new URL('../../tools/package.json', import.meta.url));
const wrappers: [name: string, wrap: <T extends object>(value: T) => T, options: object][] = [
  ['a Proxy', (value) => new Proxy(value, {}), {}],
  ['a derived object', (value) => Object.create(value), {}],
  ['a Vue ref', (value) => tool('@vue/reactivity').ref(value).value, requires('vue')],
];

for (const [name, wrap, options] of wrappers) {
  test(`messages are settled and their consumer stops through ${name}`, options, async () => {
    const system = await startQueueSystem();
    const { consumption, got } = await member(system);
    await wrap(consumption).accepted();
    await items(system, system.provider(), 2);
    await stored(system);
    const [first, second] = got.map((message) => wrap(message));
    assert.equal(first!.signal, got[0]!.signal);
    const calls = [wrap(consumption).stop(), first!.extend(), first!.ack(), second!.nack({ delayMs: 0 })];
    await stored(system);
    assert.equal(consumption.state, 'ended');
    await Promise.all(calls);
    assert.deepEqual(numbers((await member(system)).got), numbers([second!]));
  });

  test(`a consumer is iterated and closed through ${name}`, options, async () => {
    const system = await startQueueSystem();
    const consumer = wrap(system.client().consume(QUEUE, { group: 'g' }));
    const next = consumer[Symbol.asyncIterator]().next();
    await stored(system);
    await items(system, system.provider(), 1);
    await stored(system);
    assert.equal((await next).value?.sequence, 1);
    await consumer.close();
    assert.equal(consumer.state, 'ended');
  });

  test(`a connected provider adds and withdraws a handler through ${name}`, options, async () => {
    const system = await startQueueSystem();
    const provider = wrap(system.provider());
    await stored(system);
    assert.equal(provider.state, 'connected');
    await assert.doesNotReject(async () => provider.provide(5, () => 'answer').withdraw());
  });

  test(`a provider shares a connection through ${name}`, options, async () => {
    const system = await startQueueSystem();
    const connecting = connect(wrap(system.client().connection));
    await stored(system);
    assert.equal((await connecting).state, 'connected');
  });
}

test("a program can replace a message's signal, as with one that adds a deadline", async () => {
  const system = await startQueueSystem();
  const { got } = await member(system);
  await items(system, system.provider(), 1);
  await stored(system);
  const signal = AbortSignal.any([got[0]!.signal, new AbortController().signal]);
  Object.assign(got[0]!, { signal });
  assert.equal(got[0]!.signal, signal);
});
