// A static provider serves several dispatchers, consecutively or concurrently, and subscribers fail over between
// dispatchers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, freePort, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

test('a restarted dispatcher reconnects to its static provider without duplicate subscriptions', async () => {
  const bind = `tcp://127.0.0.1:${await freePort()}`;
  // The long heartbeat ensures that neither side detects the restart by a timeout.
  await using system = await ProcessSystem.start({
    session: { heartbeat: '10m' },
    services: [{ code: 1, providers: [bind] }],
  });
  const limits = { heartbeat: 600_000 };
  const provider = await system.provider({ 1: { every: 10 } }, { bind, limits });
  const client = await system.client({ limits });
  const seen = watch(client.subscribe(1));
  await flows(seen);
  for (let round = 1; round <= 3; round++) {
    await system.restartDispatcher();
    await until(() => seen.accepted === round + 1, 'the subscription is accepted again');
    await flows(seen);
    await until(
      async () => (await provider.counts()).active === 1,
      'the subscription of the killed dispatcher has ended',
    );
    const { started, stopped } = await provider.report();
    assert.deepEqual([started, stopped], [{ '1:null': round + 1 }, { '1:null': round }]);
  }
  assert.deepEqual([seen.disorder, seen.ends], [0, []]);
});

test('killing one of two dispatchers that share a static provider does not affect the other', async () => {
  const bind = `tcp://127.0.0.1:${await freePort()}`;
  const services = [{ code: 1, providers: [bind] }];
  await using one = await ProcessSystem.start({ services });
  await using two = await ProcessSystem.start({ services });
  const provider = await one.provider({ 1: { every: 10 } }, { bind });
  const [first, second] = [watch((await one.client()).subscribe(1)), watch((await two.client()).subscribe(1))];
  await Promise.all([flows(first), flows(second)]);
  assert.deepEqual((await provider.report()).active, ['1:null', '1:null']);
  await one.dispatcher.kill();
  await until(
    async () => (await provider.counts()).active === 1,
    'the subscription of the killed dispatcher has ended',
  );
  await flows(second);
  assert.deepEqual([second.statuses, second.holes, second.disorder], [['live: '], 0, 0]);
  two.dispatcher.signal('SIGTERM');
  await two.dispatcher.ended();
  await until(
    async () => (await provider.counts()).active === 0,
    'the subscription of the stopped dispatcher has ended',
  );
});

test('a subscriber with two addresses fails over to the running dispatcher', async () => {
  const bind = `tcp://127.0.0.1:${await freePort()}`;
  const services = [{ code: 1, providers: [bind] }];
  await using one = await ProcessSystem.start({ services });
  // If both were running, a slow handshake with the first would send the client to the second.
  await using two = await ProcessSystem.start({ services }, { running: false });
  await one.provider({ 1: { every: 10 } }, { bind });
  const client = await two.client({ attemptMs: 200 }, [one.address, two.address]);
  const seen = watch(client.subscribe(1));
  await flows(seen);
  assert.equal((await one.streams()).length, 1);
  await two.startDispatcher();
  await one.dispatcher.kill();
  await until(() => seen.accepted === 2, 'the client has moved to the second dispatcher');
  await flows(seen);
  assert.equal((await two.streams()).length, 1);
  await one.startDispatcher();
  await two.dispatcher.kill();
  await until(() => seen.accepted === 3, 'the client has moved back to the first dispatcher');
  await flows(seen);
  assert.deepEqual([seen.disorder, seen.ends, seen.errors], [0, [], []]);
});
