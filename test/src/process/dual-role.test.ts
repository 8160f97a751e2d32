// A process can subscribe and provide over one connection, and two processes can subscribe to each other (rule 13).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { flows, ProcessSystem } from '../support/process-system.js';
import type { Child } from '../support/processes/child.js';
import { until } from '../support/wait.js';
import { type Seen, watch } from '../support/watch.js';

interface Report {
  readonly seen: Seen;
  readonly active: number;
}

async function both(system: ProcessSystem, name: string, provides: number): Promise<Child> {
  const child = system.child('./dual-role-process.js');
  await child.call('open', system.address, name);
  await child.call('provide', provides);
  return child;
}

async function receives(child: Child): Promise<Seen> {
  const { seen: before } = await child.call<Report>('report');
  let seen = before;
  await until(async () => {
    ({ seen } = await child.call<Report>('report'));
    return seen.count > before.count + 2;
  }, 'the process receives messages');
  return seen;
}

test('one process subscribes and provides over one connection, including to its own service', async () => {
  await using system = await ProcessSystem.start({ services: [{ code: '1-2' }] });
  const client = await system.client({ name: 'both' });
  await using provider = await connectProvider(client.connection);
  for (const code of [1, 2]) {
    provider.provide(code, (subscription) => {
      const timer = setInterval(() => subscription.respond({ from: code }), 10);
      return () => clearInterval(timer);
    });
  }
  const own = watch(client.subscribe(1));
  const others = watch((await system.client()).subscribe(2));
  await Promise.all([flows(own), flows(others)]);
  assert.deepEqual((await system.sessions()).filter(({ name }) => name === 'both').length, 1);
  await system.restartDispatcher();
  await Promise.all([flows(own), flows(others)]);
  assert.deepEqual([own.disorder, others.disorder, provider.subscriptions], [0, 0, 2]);
});

test('two processes that subscribe to each other recover when one is killed and restarted', async () => {
  await using system = await ProcessSystem.start({ services: [{ code: '1-2' }] });
  const one = await both(system, 'one', 1);
  let two = await both(system, 'two', 2);
  await one.call('subscribe', 2);
  await two.call('subscribe', 1);
  await receives(one);
  await receives(two);
  assert.equal((await system.sessions()).length, 2);
  await two.kill();
  await until(async () => (await one.call<Report>('report')).active === 0, 'the first process has no subscribers');
  await until(
    async () => (await one.call<Report>('report')).seen.state === 'stale',
    'the subscription of the first process is stale',
  );
  two = await both(system, 'two again', 2);
  await two.call('subscribe', 1);
  const seen = await receives(one);
  await receives(two);
  assert.deepEqual(seen.statuses, ['live: ', 'stale: provider lost', 'live: new generation']);
  assert.deepEqual([seen.accepted, seen.disorder, (await one.call<Report>('report')).active], [1, 0, 1]);
  // Closing the client does not affect the provider on the same connection.
  await two.call('closeClient');
  await until(async () => (await one.call<Report>('report')).active === 0, 'the subscriber left');
  await receives(one);
});
