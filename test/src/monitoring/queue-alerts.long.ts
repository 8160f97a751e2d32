import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { startPrometheus } from './prometheus.js';

/** Shortens the waiting times of the rules. With SHIPPED_RULES=1, they stay, and the test takes over six minutes. */
const shortened = (rules: string) =>
  process.env.SHIPPED_RULES
    ? rules
    : rules.replaceAll(/for: \d+m/g, 'for: 3s').replace('stalled_seconds >= 300', 'stalled_seconds >= 20');

test('alerts fire for a hung worker, a nearly full queue and a missing consumer, and for no healthy queue', {
  ...requires('prometheus'),
  timeout: 600_000,
}, async (t) => {
  const queues = {
    hung: {},
    full: { maxMessages: 10 },
    alone: {},
    busy: { maxMessages: 200, retain: '1h' },
    paused: {},
    scheduled: {},
  };
  const services = Object.entries(queues).map(([name, options], index) => ({
    ...{ code: index + 1, name, kind: 'queue', storage: 'memory', ackTimeout: '0s', retry: QUICK_RETRY },
    ...options,
  }));
  const [hung, full, alone, busy, paused, scheduled] = [1, 2, 3, 4, 5, 6] as const;
  const { address, dispatcher } = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', drain: '1ms' });
  const [client, publisher] = [await connect(address, quiet), await connectPublisher(address, quiet)];
  t.after(() => Promise.all([client.close(), publisher.close()]));
  await client.consume(hung, { group: 'g' }, () => new Promise(() => {})).accepted();
  for (const code of [full, paused]) await client.consume(code, { group: 'g' }, () => {}).accepted();
  for (const code of [full, paused]) await client.queues.pauseGroup(code, 'g');
  const jobs = (count: number) => Array.from({ length: count }, (_, body) => ({ body }));
  for (const code of [hung, full, paused]) await publisher.publishMany(code, jobs(9));
  await publisher.publish(scheduled, 'next week', { delayMs: 7 * 86_400_000 });
  await publisher.publish(busy, 'next week', { delayMs: 7 * 86_400_000 });
  // Each job publishes the next one, so the busy queue always has a backlog, and retained jobs fill the rest.
  await publisher.publishMany(busy, jobs(100));
  const worker = client.consume(busy, { group: 'g', window: 10 }, async () => {
    await sleep(100);
    await Promise.all([publisher.publish(busy, 'job'), publisher.publish(alone, 'job')]);
  });

  const prometheus = await startPrometheus(t, dispatcher.httpAddress!, shortened);
  const seen = async (state: string) => {
    const query = encodeURIComponent(`max_over_time(ALERTS{alertstate=~"${state}"}[1h])`);
    const { data } = (await (await fetch(`${prometheus}/api/v1/query?query=${query}`)).json()) as {
      data: { result: { metric: { alertname: string; queue: string } }[] };
    };
    return [...new Set(data.result.map(({ metric }) => `${metric.alertname} ${metric.queue}`))].sort();
  };
  const expected = ['TrunklineQueueNearlyFull full', 'TrunklineQueueStuck hung', 'TrunklineQueueWithoutConsumer alone'];
  const hasFired = async () => {
    await sleep(1000);
    return (await seen('firing')).length >= expected.length;
  };
  await until(hasFired, 'three alerts fire', 540_000);
  await worker.stop();
  assert.deepEqual([await seen('firing'), await seen('firing|pending')], [expected, expected]);
});
