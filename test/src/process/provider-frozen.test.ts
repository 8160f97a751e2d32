// A provider process hangs: its connection stays open, but the provider sends nothing.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const silence = { probeAfter: '200ms', probeMisses: 2 };

test('a stream is stale while its provider hangs and then continues without loss', async () => {
  await using system = await ProcessSystem.start({ session: { heartbeat: '1m' }, services: [{ code: 1, ...silence }] });
  const provider = await system.provider({ 1: { every: 20 } }, { limits: { heartbeat: 60_000 } });
  const seen = watch((await system.client()).subscribe(1));
  await flows(seen);
  provider.signal('SIGSTOP');
  await until(() => seen.state === 'stale', 'the stream is stale');
  provider.signal('SIGCONT');
  await until(() => seen.state === 'live', 'the stream is live');
  await flows(seen);
  assert.deepEqual(seen.statuses, ['live: ', 'stale: provider silent', 'live: provider answers']);
  assert.deepEqual([seen.accepted, seen.disorder, seen.holes, seen.missed], [1, 0, 0, 0]);
  const { active, started, stopped } = await provider.report();
  assert.deepEqual([active, started, stopped], [['1:null'], { '1:null': 1 }, {}]);
});

test('a provider that hangs until its session times out starts a new session', async () => {
  await using system = await ProcessSystem.start({
    session: { heartbeat: '500ms', patience: '3s' },
    services: [{ code: 1, ...silence }],
  });
  const provider = await system.provider({ 1: { every: 20 } }, { limits: { heartbeat: 500 } });
  const seen = watch((await system.client()).subscribe(1));
  await flows(seen);
  provider.signal('SIGSTOP');
  await system.logged('provider down');
  provider.signal('SIGCONT');
  await until(() => seen.state === 'live', 'the stream is live');
  await flows(seen);
  assert.deepEqual([seen.statuses.at(-1), seen.accepted, seen.disorder], ['live: new generation', 1, 0]);
  const { active, started, stopped } = await provider.report();
  assert.deepEqual([active, started, stopped], [['1:null'], { '1:null': 2 }, { '1:null': 1 }]);
  const [stream] = await system.streams();
  assert.equal(stream!.upstreams.length, 1);
});

test('a stream fails over from a hanging provider to another provider', async () => {
  await using system = await ProcessSystem.start({ session: { heartbeat: '1m' }, services: [{ code: 1, ...silence }] });
  const limits = { heartbeat: 60_000 };
  const first = await system.provider({ 1: { every: 20 } }, { limits, name: 'first' });
  const seen = watch((await system.client()).subscribe(1));
  await flows(seen);
  const second = await system.provider({ 1: { every: 20 } }, { limits, name: 'second' });
  first.signal('SIGSTOP');
  await until(async () => (await second.counts()).active === 1, 'the second provider has the subscription');
  await until(() => seen.state === 'live', 'the stream is live');
  await flows(seen);
  assert.deepEqual(seen.statuses, ['live: ', 'stale: provider silent', 'live: new generation']);
  const before = seen.count;
  first.signal('SIGCONT');
  await until(async () => (await first.counts()).active === 0, 'the subscription at the first provider has ended');
  await until(() => seen.count > before + 10, 'the stream continues');
  assert.deepEqual([seen.accepted, seen.disorder], [1, 0]);
  const [stream] = await system.streams();
  assert.deepEqual(stream!.upstreams, [{ provider: 'second', state: 'live' }]);
  assert.deepEqual((await second.report()).started, { '1:null': 1 });
});
