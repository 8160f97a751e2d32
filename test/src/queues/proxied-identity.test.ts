import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { items, member, QUEUE, startQueueSystem, stored } from '../support/queue-clients.js';
import { requires } from '../support/requirements.js';

const tool = createRequire(new URL('../../tools/package.json', import.meta.url));
const wrappers: [name: string, wrap: <T extends object>(value: T) => T, options: object][] = [
  ['a derived object', (value) => Object.create(value), {}],
  ['a Vue ref', (value) => tool('@vue/reactivity').ref(value).value, requires('vue')],
];

for (const [name, wrap, options] of wrappers) {
  test(`stop and close through ${name} act on the consumer itself`, options, async () => {
    const system = await startQueueSystem();
    const { consumption } = await member(system);
    assert.equal(wrap(consumption).stop(), consumption.stop());
    const other = (await member(system)).consumption;
    await wrap(other).close();
    assert.equal(other.state, 'ended');
  });

  for (const method of ['ack', 'nack'] as const) {
    test(`${method} through ${name} finishes the iteration, so that the consumer can stop`, options, async () => {
      const system = await startQueueSystem();
      const consumer = system.client().consume(QUEUE, { group: 'g' });
      const next = consumer[Symbol.asyncIterator]().next();
      await stored(system);
      await items(system, system.provider(), 1);
      await stored(system);
      const message = wrap((await next).value!);
      const calls = [message.extend(), consumer.stop(), message[method]()];
      await stored(system);
      assert.equal(consumer.state, 'ended');
      await Promise.all(calls);
    });
  }
}
