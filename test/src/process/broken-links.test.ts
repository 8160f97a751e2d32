// Connections that are reset or silently stop passing data while both processes keep running.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FaultyProxy } from '../support/faulty-proxy.js';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const CUTS = 10;

test('a subscriber recovers every retained message after repeated connection resets', async () => {
  await using system = await ProcessSystem.start({ services: [{ code: 1, keep: { ring: 100_000 }, linger: '1m' }] });
  const provider = await system.provider({ 1: { every: 1 } });
  await using proxy = await FaultyProxy.start(system.address);
  const client = await system.client({}, proxy.address);
  const subscription = client.subscribe(1);
  const seen = watch(subscription);
  await flows(seen);
  for (let cut = 1; cut <= CUTS; cut++) {
    proxy.cut();
    await until(() => seen.accepted === cut + 1, 'the subscription is accepted again');
    await flows(seen);
  }
  assert.deepEqual([seen.holes, seen.disorder, seen.gaps, seen.missed], [0, 0, 0, 0]);
  assert.equal(seen.count, seen.sequence - seen.first + 1);
  assert.equal(seen.statuses.filter((status) => status.startsWith('disconnected')).length, CUTS);
  assert.deepEqual((await provider.report()).started, { '1:null': 1 });
  assert.equal((await system.sessions()).length, 2);
});

test('a provider serves each subscription exactly once after repeated connection resets', async () => {
  await using system = await ProcessSystem.start({ services: [{ code: 1 }] });
  await using proxy = await FaultyProxy.start(system.address);
  const provider = await system.provider({ 1: { every: 2 } }, { connect: proxy.address });
  const client = await system.client();
  const seen = [watch(client.subscribe(1, { params: 1 })), watch(client.subscribe(1, { params: 2 }))];
  await Promise.all(seen.map((each) => flows(each)));
  for (let cut = 1; cut <= CUTS; cut++) {
    proxy.cut();
    await until(
      () => seen.every(({ statuses }) => statuses.length === 2 * cut + 1),
      'the subscriptions have gone stale and live again',
    );
    await Promise.all(seen.map((each) => flows(each)));
  }
  const { active, started, stopped } = await provider.report();
  assert.deepEqual(active, ['1:1', '1:2']);
  assert.deepEqual(
    [started, stopped],
    [
      { '1:1': CUTS + 1, '1:2': CUTS + 1 },
      { '1:1': CUTS, '1:2': CUTS },
    ],
  );
  for (const { disorder, accepted, ends } of seen) assert.deepEqual([disorder, accepted, ends], [0, 1, []]);
});

test('a subscriber replaces a silently dead connection and the old session is cleaned up', async () => {
  await using system = await ProcessSystem.start({
    session: { heartbeat: '500ms', patience: '3s' },
    services: [{ code: 1, keep: { ring: 100_000 }, linger: '1m' }],
  });
  const provider = await system.provider({ 1: { every: 2 } }, { limits: { heartbeat: 500 } });
  await using proxy = await FaultyProxy.start(system.address);
  const client = await system.client({ limits: { heartbeat: 500 }, attemptMs: 1000 }, proxy.address);
  const seen = watch(client.subscribe(1));
  await flows(seen);
  proxy.freeze();
  await until(() => client.state === 'disconnected', 'the client detects the disconnect');
  assert.equal(seen.state, 'disconnected');
  await system.logged('session closed');
  proxy.thaw();
  await until(() => seen.accepted === 2, 'the subscription is accepted again');
  await flows(seen);
  assert.deepEqual([seen.holes, seen.disorder, seen.gaps], [0, 0, 0]);
  const [stream] = await system.streams();
  assert.equal(stream!.subscribers, 1);
  await until(async () => (await system.sessions()).length === 2, 'each peer has one session');
  assert.deepEqual((await provider.report()).started, { '1:null': 1 });
});

test('a stream is stale while its provider connection is silently dead and live after the reconnect', async () => {
  await using system = await ProcessSystem.start({
    session: { heartbeat: '500ms' },
    services: [{ code: 1, probeAfter: '1m' }],
  });
  await using proxy = await FaultyProxy.start(system.address);
  const provider = await system.provider({ 1: { every: 5 } }, { connect: proxy.address, limits: { heartbeat: 500 } });
  const seen = watch((await system.client()).subscribe(1));
  await flows(seen);
  proxy.freeze();
  await until(() => seen.state === 'stale', 'the stream is stale');
  await until(async () => (await provider.report()).state === 'disconnected', 'the provider detects the disconnect');
  assert.deepEqual((await provider.report()).active, []);
  proxy.thaw();
  await until(() => seen.statuses.at(-1) === 'live: new generation', 'the stream is live');
  await flows(seen);
  assert.deepEqual([seen.disorder, seen.accepted], [0, 1]);
  assert.deepEqual((await provider.report()).active, ['1:null']);
});
