import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, push } from '@trunkline/publisher/core';
import { pushed } from '../../support/pushed.js';
import { CENTRE, CODE, dial, observe, standalone } from '../../support/topologies.js';
import { minimal, parse } from '../config/helpers.js';

const OPTIONS = {
  plain: { cache: '1m', deadline: '1h' },
  value: { keep: 'last' },
  table: { keep: 'lastPerKey' },
  events: { serves: 'events' },
  call: { serves: 'calls', deadline: '1m' },
  push: pushed,
  command: { serves: 'commands', deadline: '1m' },
};

const kindOf = (options: object, defaults: object = {}) =>
  parse({ ...minimal, defaults, services: [{ code: CODE, ...options }] }).services[0]!.kind;

test('the options of a service resolve to one kind', () => {
  for (const [kind, options] of Object.entries(OPTIONS)) assert.equal(kindOf(options), kind);
  assert.equal(kindOf({}), 'events');
  assert.equal(kindOf({ keep: { ring: 5 } }), 'events');
  assert.equal(kindOf({ providers: [{ address: 'tcp://127.0.0.1:7599', kind: 'dispatcher' }] }), 'plain');
  assert.equal(kindOf({ keep: { ring: 5 }, cache: '1m', deadline: '1h' }), 'plain');
  assert.equal(kindOf({ keep: { lastPerKey: 5 } }), 'table');
  assert.equal(kindOf({}, { keep: 'last' }), 'value');
  assert.equal(kindOf({ ...OPTIONS.push, keep: 'last' }), 'push');
  assert.equal(kindOf({ ...OPTIONS.call, keep: { ring: 5 } }), 'call');
  assert.equal(kindOf(OPTIONS.command, { keep: 'last' }), 'command');
});

test('idle streams share one state object, which no stream changes', async () => {
  const { system, provide, client, advance } = await standalone({ linger: '1m' });
  await provide((subscription) => void subscription.live());
  const subscriptions = [1, 2, 3].map((id) => client().subscribe(CODE, { params: { id } }));
  await advance(10);
  const [first, second, third] = system.dispatchers.get(CENTRE)!.registry.streamsOf(CODE);
  const initial = { ...first!.state };
  subscriptions[2]!.close();
  await advance(10);
  assert.equal(first!.state, second!.state);
  assert.equal(third!.state.linger?.isUnused, true);
  assert.deepEqual({ ...first!.state }, initial);
});

const subscribable = Object.entries(OPTIONS).filter(([kind]) => kind !== 'command');

for (const [from, before] of subscribable) {
  test(`a filtered subscription continues when a reload changes its kind from ${from} and back`, async () => {
    for (const [to, after] of subscribable) {
      const { system, provide, client, advance } = await standalone(before);
      const requests = await provide((subscription) => void subscription.live());
      const pusher = new Provider();
      pusher.attach(dial(system, CENTRE));
      const lines = observe(client().subscribe(CODE, { params: {}, filter: 'key == "shown"' }));
      for (const [step, options] of [before, after, before].entries()) {
        await system.reload(CENTRE, [{ code: CODE, ...options }]);
        await advance(100);
        for (const key of ['hidden', 'shown']) {
          if ('push' in options) void push(pusher, CODE, `${key} ${step}`, { params: {}, key });
          else requests.at(-1)!.respond(`${key} ${step}`, { key });
        }
        await advance(100);
      }
      const seen = lines.filter((line) => /^(shown|hidden|end)/.test(line));
      assert.deepEqual(seen, ['shown 0', 'shown 1', 'shown 2'], `to ${to}: ${lines.join(', ')}`);
    }
  });
}
