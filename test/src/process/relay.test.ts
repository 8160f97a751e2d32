// A dispatcher at the edge that relays from a central one, each in a process of its own (docs/relay.md).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

test('the central dispatcher is killed and comes back: the edge asks it again, once, and its subscribers go on', async () => {
  await using centre = await ProcessSystem.start({ services: [{ code: 1, keep: { ring: 1000 } }] });
  const providers = [{ address: centre.address, kind: 'dispatcher' as const }];
  await using edge = await ProcessSystem.start({ services: [{ code: 1, providers, keep: { ring: 1000 } }] });
  const provider = await centre.provider({ 1: { every: 10 } });
  const seen = [watch((await edge.client()).subscribe(1)), watch((await edge.client()).subscribe(1))];
  for (const each of seen) await flows(each);
  await centre.restartDispatcher();
  for (const each of seen) {
    await until(() => each.gaps === 1, 'it is told that something may be missing');
    await flows(each);
    assert.equal(each.state, 'live');
  }
  await until(async () => (await provider.counts()).active === 1, 'what the killed one had asked for has ended');
  assert.deepEqual((await provider.report()).started, { '1:null': 2 });
  for (const { accepted, disorder, ends, errors } of seen) {
    assert.deepEqual([accepted, disorder, ends, errors], [1, 0, [], []]);
  }
  const [stream] = await edge.streams();
  assert.deepEqual(stream!.upstreams, [{ provider: centre.address, state: 'live' }]);
});

test('the edge is killed and comes back: the source is not asked again while the central dispatcher lingers', async () => {
  await using centre = await ProcessSystem.start({ services: [{ code: 1, keep: 'last', linger: '1m' }] });
  const providers = [{ address: centre.address, kind: 'dispatcher' as const }];
  await using edge = await ProcessSystem.start({ services: [{ code: 1, providers, keep: 'last' }] });
  const provider = await centre.provider({ 1: { every: 10 } });
  const seen = watch((await edge.client()).subscribe(1));
  await flows(seen);
  await edge.restartDispatcher();
  await until(() => seen.accepted === 2, 'the subscriber is back');
  await flows(seen);
  const { started, active } = await provider.report();
  assert.deepEqual([started, active], [{ '1:null': 1 }, ['1:null']]);
});
