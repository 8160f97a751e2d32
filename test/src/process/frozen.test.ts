// A dispatcher or a subscriber is paused with SIGSTOP for longer than its peers' timeouts, and then resumed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import type { SubscriberReport } from '../support/processes/subscriber-process.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const limits = { heartbeat: 500 };

test('a resumed dispatcher has each session and subscription exactly once', async () => {
  await using system = await ProcessSystem.start({ session: { heartbeat: '500ms' }, services: [{ code: '1-2' }] });
  const provider = await system.provider({ 1: { every: 5 }, 2: { every: 5 } }, { limits });
  const client = await system.client({ limits });
  const seen = [watch(client.subscribe(1)), watch(client.subscribe(2)), watch(client.subscribe(1))];
  await Promise.all(seen.map((each) => flows(each)));
  for (let round = 1; round <= 3; round++) {
    system.dispatcher.signal('SIGSTOP');
    await until(() => client.state === 'disconnected', 'the client detects the disconnect');
    await until(async () => (await provider.report()).state === 'disconnected', 'the provider detects the disconnect');
    system.dispatcher.signal('SIGCONT');
    await until(() => seen.every(({ state }) => state === 'live'), 'all subscriptions are live');
    await Promise.all(seen.map((each) => flows(each)));
    await until(async () => (await system.sessions()).length === 2, 'each peer has one session');
    assert.deepEqual((await provider.report()).active, ['1:null', '2:null']);
    const streams = await system.streams();
    assert.deepEqual(
      streams.map(({ subscribers, upstreams }) => [subscribers, upstreams.length]),
      [
        [1, 1],
        [1, 1],
      ],
    );
  }
  for (const { disorder, ends, errors } of seen) assert.deepEqual([disorder, ends, errors], [0, [], []]);
});

test('a subscriber that was paused until its session timed out resumes from the retained messages', async () => {
  await using system = await ProcessSystem.start({
    session: { heartbeat: '500ms', patience: '3s' },
    services: [{ code: 1, keep: { ring: 100_000 } }],
  });
  const provider = await system.provider({ 1: { every: 2 } }, { limits });
  // This subscriber keeps the stream and its retained messages alive while the other subscriber is paused.
  const other = watch((await system.client({ limits })).subscribe(1));
  const subscriber = system.child('./subscriber-process.js');
  await subscriber.call('open', system.address, { name: 'frozen', limits });
  await subscriber.call('subscribe', 's', 1);
  const report = async () => (await subscriber.call<SubscriberReport>('report')).seen.s!;
  await until(async () => (await report()).count > 0, 'the subscriber receives messages');
  for (let round = 1; round <= 3; round++) {
    subscriber.signal('SIGSTOP');
    await until(async () => (await system.sessions()).length === 2, 'the session of the paused subscriber times out');
    await flows(other);
    subscriber.signal('SIGCONT');
    await until(async () => (await report()).accepted >= round + 1, 'the subscription is accepted again');
    const { count } = await report();
    await until(async () => (await report()).count > count, 'the subscriber receives messages again');
  }
  const { holes, disorder, gaps, count, first, sequence } = await report();
  assert.deepEqual([holes, disorder, gaps, count], [0, 0, 0, sequence - first + 1]);
  assert.deepEqual((await provider.report()).started, { '1:null': 1 });
});
