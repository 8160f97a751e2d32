import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { adminFetch } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { pushed } from '../support/pushed.js';
import { until } from '../support/wait.js';
import { callManyCodes } from './many-codes.js';

async function start(t: TestContext, services: object[]) {
  const { address, dispatcher } = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0' });
  const text = async (path: string, init?: RequestInit) =>
    (await adminFetch(`${dispatcher.httpAddress}${path}`, init)).text();
  const values = async (pattern: RegExp) =>
    (await text('/metrics')).split('\n').flatMap((line) => (pattern.test(line) ? Number(line.split(' ').at(-1)) : []));
  return { address, text, values };
}

test('requests for many codes of one range add no series', (t) => callManyCodes(t, 2000));

test('HTTP calls are counted, also from the cache, and the value of a quiet stream is no error', async (t) => {
  const { address, text, values } = await start(t, [
    { code: 1, cache: '1m', deadline: '1h' },
    { code: 2 },
    { code: 3, ...pushed },
  ]);
  await using provider = await connectProvider(address, quiet);
  provider.provide(1, async () => 'ok');
  provider.provide(2, () => new Promise(() => {}));
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' };
  for (const path of ['1/request', '1/request', '2/request?timeout=100ms']) await text(`/services/${path}`, post);
  await text('/services/3/value?timeout=100ms');
  await until(async () => (await values(/"cancelled"/)).join() === '0,0,1', 'the reader has left');
  assert.deepEqual(await values(/outcome="answered"/), [2, 0, 0]);
  assert.deepEqual(await values(/outcome="unanswered"/), [0, 1, 0]);
  assert.deepEqual(await values(/first_response_seconds_bucket.*Inf/), [2, 0, 0]);
});

test('the gauge has the problems that the overview has no room for, and the start time is constant', async (t) => {
  const services = Array.from({ length: 250 }, (_, index) => ({ code: index + 1 }));
  const { address, values } = await start(t, services);
  const started = await values(/^process_start_time/);
  assert.deepEqual(new Set(await values(/^trunkline_problems/)), new Set([0]));
  await using client = await connect(address, quiet);
  for (const { code } of services) client.subscribe(code).on('waiting', () => {});
  const unserved = /^trunkline_problems\{kind="unserved",severity="warning",service=".+"\} 1/;
  await until(async () => (await values(unserved)).length === 250, 'every service has its problem');
  assert.deepEqual(await values(/^process_start_time/), started);
});
