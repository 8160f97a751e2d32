import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { until } from '../support/wait.js';
import { OverloadScenario, type Place } from './overload-scenario.js';

const http = 'http://127.0.0.1';
const BUDGET = { capacity: 4.75, source: { http, budget: '5/1s', burst: 1, concurrency: 100, maxStreams: 1000 } };
const CONCURRENCY = { capacity: 4, source: { http, budget: '1000/1s' } };
const ONCE = { service: { path: '/{id}', once: true } };
const EVERY = { service: { path: '/{id}', every: '1m' }, readsValue: true };
const STREAM = { service: { path: '/{id}', once: true, stream: 'lines' } };
const MODULE = fileURLToPath(new URL('overload-module.js', import.meta.url));
const COMMAND = { command: ['work'], maxProcesses: 4 };
const LIKE_HTTP = { hasOwnSessions: true, linger: '10s' };
const feed = (capacity: number, options: object): Place => ({
  capacity,
  source: { websocket: 'ws://127.0.0.1', ...options },
  service: {
    topic: '{id}',
    subscribe: { add: '{$topics}' },
    unsubscribe: { drop: '{$topics}' },
    messages: { topic: '/id' },
  },
  readsValue: true,
});
/** Each topic takes two of the four messages per second. */
const SEND_EVERY = feed(2, { topicsPerMessage: 1 });

export const PLACES: Record<string, Place> = {
  'the budget of calls': { ...BUDGET, ...ONCE },
  'the budget of calls with a session each': { ...BUDGET, ...ONCE, hasOwnSessions: true },
  'the concurrency of calls': { ...CONCURRENCY, ...ONCE },
  'the budget of first polls': { ...BUDGET, ...EVERY },
  'the budget of first polls that linger': { ...BUDGET, ...EVERY, ...LIKE_HTTP },
  'the concurrency of batches': {
    ...CONCURRENCY,
    capacity: 8,
    service: { path: '/{$keys}', every: '1m', each: '/*', batch: { key: '{id}', at: '/id', size: 2 } },
    readsValue: true,
  },
  'the budget of event streams': { ...BUDGET, ...STREAM },
  maxStreams: { capacity: 4, source: { ...CONCURRENCY.source, maxStreams: 4 }, ...STREAM },
  'a source that logs in': {
    capacity: 4,
    source: { ...CONCURRENCY.source, oauth: { url: `${http}/token`, form: { grant_type: 'client_credentials' } } },
    ...ONCE,
  },
  'the budget of a module': { capacity: 2.375, source: { ...BUDGET.source, module: MODULE }, ...ONCE },
  'maxProcesses of polls': { capacity: 4, service: { ...COMMAND, every: '1m' }, readsValue: true },
  'maxProcesses of calls': { capacity: 4, service: COMMAND },
  'maxProcesses of commands that exit slowly': {
    capacity: 1,
    service: COMMAND,
    exitDelay: 3000,
    minShare: 0.6,
    readsValue: true,
  },
  sendEvery: SEND_EVERY,
  'sendEvery for topics that linger': { ...SEND_EVERY, ...LIKE_HTTP },
  'the connections of a feed': feed(5, { topicsPerConnection: 2 }),
};

export async function start(place: Place): Promise<OverloadScenario> {
  const scenario = new OverloadScenario(place);
  await scenario.run(5);
  // A module is imported in real time.
  if (place.source !== undefined && 'module' in place.source) {
    await until(async () => (await Promise.all([scenario.ask('first'), scenario.run(4)]))[0], 'the module works');
  }
  return scenario;
}

/** Offers three times the capacity, which is measured for `seconds` after the first ten, and then 60% for as long. */
export async function checkOverload(t: TestContext, place: Place, attempts: number, seconds: number): Promise<void> {
  const { capacity, minShare = 0.8 } = place;
  const scenario = await start(place);
  const overload = scenario.offer(3, 10 + seconds, attempts);
  await scenario.run(10);
  const before = overload.answered;
  await scenario.run(seconds);
  const rate = (overload.answered - before) / seconds;
  scenario.offer(0.6, seconds / 2, attempts);
  await scenario.run(seconds / 2);
  const after = scenario.offer(0.6, seconds / 2, attempts);
  await scenario.run(seconds / 2 + 15);
  const saw = `${rate.toFixed(2)} of ${capacity} per second, then ${after.answered} of ${after.offered}`;
  t.diagnostic(saw);
  assert.ok(rate >= minShare * capacity && after.answered >= 0.95 * after.offered, saw);
}
