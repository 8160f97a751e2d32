// An edge dispatcher relays from a central dispatcher, each in a separate process.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

test('the edge resubscribes once after the central dispatcher restarts, and its subscribers continue', async () => {
  await using centre = await ProcessSystem.start({ services: [{ code: 1, keep: { ring: 1000 } }] });
  const providers = [{ address: centre.address, kind: 'dispatcher' as const }];
  await using edge = await ProcessSystem.start({ services: [{ code: 1, providers, keep: { ring: 1000 } }] });
  const provider = await centre.provider({ 1: { every: 10 } });
  const seen = [watch((await edge.client()).subscribe(1)), watch((await edge.client()).subscribe(1))];
  for (const each of seen) await flows(each);
  await centre.restartDispatcher();
  for (const each of seen) {
    await until(() => each.gaps > 0, 'the subscriber receives a gap event');
    await flows(each);
    // A second gap precedes the new run's first event, unless that arrives with the acceptance.
    assert.ok(each.gaps <= 2, `${each.gaps} gaps`);
    assert.equal(each.state, 'live');
  }
  await until(
    async () => (await provider.counts()).active === 1,
    'the subscription of the killed dispatcher has ended',
  );
  assert.deepEqual((await provider.report()).started, { '1:null': 2 });
  for (const { accepted, disorder, ends, errors } of seen) {
    assert.deepEqual([accepted, disorder, ends, errors], [1, 0, [], []]);
  }
  const [stream] = await edge.streams();
  assert.deepEqual(stream!.upstreams, [{ provider: centre.address, state: 'live' }]);
});

test('a restart of the edge does not reach the provider while the central stream lingers', async () => {
  await using centre = await ProcessSystem.start({ services: [{ code: 1, keep: 'last', linger: '1m' }] });
  const providers = [{ address: centre.address, kind: 'dispatcher' as const }];
  await using edge = await ProcessSystem.start({ services: [{ code: 1, providers, keep: 'last' }] });
  const provider = await centre.provider({ 1: { every: 10 } });
  const seen = watch((await edge.client()).subscribe(1));
  await flows(seen);
  await edge.restartDispatcher();
  await until(() => seen.accepted === 2, 'the subscription is accepted again');
  await flows(seen);
  const { started, active } = await provider.report();
  assert.deepEqual([started, active], [{ '1:null': 1 }, ['1:null']]);
});
