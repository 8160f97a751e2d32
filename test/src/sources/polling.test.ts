import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SourceError } from '../../../dispatcher/dist/sources/process/source.js';
import { RecordingSubscription, SimulatedApi } from './simulated-api.js';

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const plenty = { budget: '1000/1s' };

/** The largest number of requests in any period of the given length, in ms. */
function busiestPeriod({ requests }: SimulatedApi, period: number): number {
  let first = 0;
  return requests.reduce((most, { at }, index) => {
    while (requests[first]!.at < at - period) first++;
    return Math.max(most, index - first + 1);
  }, 0);
}

for (const [budget, requests, period, burst] of [
  ['5000/1h', 5000, 3_600_000, undefined],
  ['1/s', 1, 1000, undefined],
  ['7/1m', 7, 60_000, undefined],
  ['60/1m', 60, 60_000, 30],
] as const) {
  test(`first values and polls of hundreds of URLs stay within the budget ${budget}`, async () => {
    const api = new SimulatedApi({ budget, burst }, { every: `${Math.ceil((300 * period) / requests / 8)}ms` });
    for (const id of range(300)) api.subscribe(id);
    await api.run((3 * period) / 1000);
    const most = busiestPeriod(api, period);
    assert.ok(most <= requests && most >= 0.9 * requests, `${most} requests in one period`);
  });
}

test('with more demand than budget, every URL gets its turn and is stale in between', async () => {
  const api = new SimulatedApi({ budget: '10/1s' }, { every: '1s' });
  const [first] = range(80).map((id) => api.subscribe(id));
  await api.run(100);
  const counts = range(80).map((id) => api.timesOf(id).length);
  assert.ok(Math.min(...counts) >= 10 && Math.max(...counts) <= 14, counts.join());
  const late = 'stale: api: polling is late: demand exceeds the budget or the concurrency';
  assert.deepEqual([...new Set(first!.events)].sort(), ['1', 'live', late]);
  assert.ok(Math.abs(api.source.figures().intervalMs! - 80_000 / 9.5) < 100);
  const added = api.subscribe(1000);
  await api.run(0.3);
  assert.deepEqual(added.events, ['1']);
});

const date = 'Sat, 01 Jan 2000 00:00:00 GMT';
for (const [what, status, headers, seconds] of [
  ['Retry-After in seconds', 429, { 'retry-after': '7200' }, 7200],
  ["Retry-After as a date of the server's clock", 503, { 'retry-after': 'Sat, 01 Jan 2000 00:02:00 GMT', date }, 120],
  ['a Retry-After of more than a day', 429, { 'retry-after': '3000000' }, 86_400],
  [
    'a reset in Unix seconds',
    403,
    { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '1700000090', date: new Date(17e11).toUTCString() },
    90,
  ],
  ['a reset in seconds from now', 403, { 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '45' }, 45],
  ['418 without a duration', 418, {}, 60],
] as const) {
  test(`${what} pauses the whole source for ${seconds} s`, async () => {
    const api = new SimulatedApi(plenty, { every: '10s' });
    const [first, second] = [api.subscribe(1), api.subscribe(2)];
    await api.run(1);
    second.leave();
    api.answer = ({ at }) => (at === 10_000 ? { status, headers } : { body: '1' });
    await api.run(9);
    const added = api.subscribe(3);
    await api.run(seconds + 0.1);
    assert.deepEqual([api.timesOf(1), api.timesOf(3)], [[0, 10, 10 + seconds], [10 + seconds]]);
    const stale = `stale: api: rate limited for ${seconds} s`;
    assert.deepEqual(
      [first.events, added.events],
      [
        ['1', stale, 'live'],
        [stale, '1'],
      ],
    );
  });
}

test('the longest pause applies if concurrent responses ask for different pauses', async () => {
  for (const pauses of [
    ['120', '5'],
    ['5', '120'],
  ]) {
    const api = new SimulatedApi(plenty, { every: '10s' });
    api.answer = ({ at }) => (at === 0 ? { status: 429, headers: { 'retry-after': pauses.shift()! } } : { body: '1' });
    for (const id of [1, 2]) api.subscribe(id);
    await api.run(121);
    assert.deepEqual(
      [api.timesOf(1), api.timesOf(2)],
      [
        [0, 120],
        [0, 120],
      ],
    );
  }
});

test('a pause without a stated duration doubles until a request succeeds', async () => {
  const api = new SimulatedApi(plenty, { every: '10s' }, { every: '24h' });
  const slow = api.subscribe(2, 1);
  await api.run(0);
  api.answer = ({ at }) => (at === 420_000 ? { body: '1' } : { status: 418 });
  api.subscribe(1);
  await api.run(495);
  assert.deepEqual(api.timesOf(1), [0, 60, 180, 420, 430, 490]);
  assert.ok(slow.events.includes('live'), 'a stream that is not due becomes live without a request');
  assert.deepEqual(api.timesOf(2), [0]);
});

test('the last allowed response is delivered before the source pauses', async () => {
  const api = new SimulatedApi(plenty, { every: '10s' });
  api.answer = ({ at }) => ({
    body: '1',
    headers: { 'x-ratelimit-remaining': at ? '9' : '0', 'x-ratelimit-reset': '100' },
  });
  const stream = api.subscribe(1);
  await api.run(100);
  assert.deepEqual(api.timesOf(1), [0, 100]);
  assert.deepEqual(stream.events, ['1', 'stale: api: rate limited for 70 s', 'live']);
});

test('a dead host is polled with backoff and logged once a minute, and all URLs recover together', async () => {
  const api = new SimulatedApi(plenty, { every: '1s' });
  api.answer = () => new SourceError('no response (ECONNREFUSED)', true);
  const streams = range(20).map((id) => api.subscribe(id));
  await api.run(1200);
  assert.deepEqual(api.timesOf(0), [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 811, 1111]);
  assert.equal(api.warnings.length, 7);
  api.answer = () => ({ body: '1' });
  api.subscribe(100);
  await api.run(0);
  for (const { events } of streams) assert.deepEqual(events, ['stale: api: no response (ECONNREFUSED)', '1']);
});

test('subscribers receive only changes, whether the ETag is stable or changes with every response', async () => {
  const api = new SimulatedApi(plenty, { every: '1s' });
  api.answer = ({ path, etag, at }) => {
    const body = at < 5000 ? '1' : '2';
    const headers = { etag: path === '/1' ? body : `${at}` };
    return etag === headers.etag ? { status: 304 } : { body, headers };
  };
  const streams = [api.subscribe(1), api.subscribe(2)];
  await api.run(10);
  for (const { events } of streams) assert.deepEqual(events, ['1', '2']);
  assert.equal(api.source.client.statistics.notModified, 9);
});

test('the ETag of a response that could not be used is not sent back', async () => {
  const api = new SimulatedApi(plenty, { every: '1s' });
  api.answer = ({ etag, at }) => (etag ? { status: 304 } : { body: at ? '1' : '<', headers: { etag: 'a' } });
  const stream = api.subscribe(1);
  await api.run(3);
  assert.deepEqual(stream.events, ['stale: api: the response is not JSON', '1']);
});

test('polling stops with the last subscriber, and a returning subscriber costs no extra request', async () => {
  const api = new SimulatedApi(plenty, { every: '10s' });
  for (const _ of range(50)) {
    const stream = api.subscribe(1);
    await api.run(0.1);
    assert.deepEqual(stream.events, ['1']);
    stream.leave();
  }
  await api.run(20);
  assert.deepEqual(api.timesOf(1), [0]);
  api.answer = () => ({ body: '2' });
  const returning = api.subscribe(1);
  await api.run(0);
  assert.deepEqual(returning.events, ['2'], 'the overdue value is not delivered');
});

test('a refused URL is not requested again during the grace period', async () => {
  const api = new SimulatedApi(plenty, { every: '1s' });
  api.answer = () => ({ status: 404 });
  const stream = api.subscribe(1);
  await api.run(29);
  assert.deepEqual(stream.events, ['end: api: the source answered 404']);
  const second = api.subscribe(1);
  await api.run(2);
  assert.deepEqual(second.events, stream.events);
  api.subscribe(1);
  await api.run(0);
  assert.deepEqual(api.timesOf(1), [0, 31]);
});

test('each service has its own interval, services share a URL, and X-Poll-Interval lengthens the interval', async () => {
  const api = new SimulatedApi(plenty, { every: '10s' }, { every: '4s', body: '/a' });
  api.answer = ({ path, at }) => ({
    body: `{"a":1,"at":${at}}`,
    headers: path === '/3' ? { 'x-poll-interval': '15' } : {},
  });
  for (const id of [1, 2, 3]) api.subscribe(id);
  const fast = api.subscribe(2, 1);
  await api.run(9);
  fast.leave();
  await api.run(11);
  assert.deepEqual(
    [1, 2, 3].map((id) => api.timesOf(id)),
    [
      [0, 10, 20],
      [0, 4, 8, 18],
      [0, 15],
    ],
  );
  assert.deepEqual(fast.events, ['1']);
});

test('each redirect is paid from the budget', async () => {
  const api = new SimulatedApi({ budget: '1/1s' }, { every: '1h' });
  api.answer = ({ path }) =>
    path === '/3' ? { body: '1' } : { status: 307, headers: { location: `${Number(path[1]) + 1}` } };
  const stream = api.subscribe(1);
  await api.run(5);
  assert.deepEqual(
    [1, 2, 3].map((id) => api.timesOf(id)),
    [[0], [1], [2]],
  );
  assert.deepEqual(stream.events, ['1']);
});

test('the redirects 307 and 308 keep the body of a POST, and 302 and 303 drop it', async () => {
  for (const status of [302, 303, 307, 308]) {
    const api = new SimulatedApi(plenty, { every: '1h', post: { id: '{id}' } });
    api.answer = ({ path }) => (path === '/moved' ? { body: '1' } : { status, headers: { location: '/moved' } });
    api.subscribe(1);
    await api.run(1);
    const bodies = api.requests.map(({ body }) => body);
    assert.deepEqual(bodies, ['{"id":1}', status === 307 || status === 308 ? '{"id":1}' : undefined], `${status}`);
  }
});

test('maxUrls refuses further URLs, but unused ones make room', () => {
  const api = new SimulatedApi({ ...plenty, maxUrls: 2 }, { every: '1s' });
  const [first] = [api.subscribe(1), api.subscribe(2)];
  assert.throws(() => api.subscribe(3), { code: 'LIMIT_EXCEEDED' });
  first.leave();
  api.subscribe(3);
});

test('without credit, a state is sent later in its newest form, and the keys count as loaded only then', async () => {
  const stream = new RecordingSubscription();
  const outlet = stream.outlet();
  stream.credit = 1;
  outlet.setState(new Map(Object.entries({ a: '1', b: '1', c: '1' })), undefined);
  outlet.setState(new Map(Object.entries({ b: '2', d: '1' })), undefined);
  outlet.setProblem('down');
  await stream.grant(10);
  assert.deepEqual(stream.events, ['a=1', 'stale: down', '-a', 'b=2', 'd=1', 'stale: down', 'loaded']);
});

test('without credit, events are reduced to the newest per key, after a gap', async () => {
  const stream = new RecordingSubscription();
  const outlet = stream.outlet();
  stream.credit = 1;
  for (const [key, body] of ['a1', 'a2', 'b1', 'a3']) outlet.event(key!, body!);
  await stream.grant(10);
  assert.deepEqual(stream.events, ['a=1', 'gap', 'b=1', 'a=3']);
});

test('requests to one URL with different bodies are polled separately', async () => {
  const api = new SimulatedApi(plenty, { path: '/search', post: { id: '{id}' }, every: '1s' });
  api.answer = ({ body }) => ({ body: body! });
  const streams = [api.subscribe(1), api.subscribe(2)];
  await api.run(0.5);
  assert.deepEqual(
    streams.map(({ events }) => events),
    [['{"id":1}'], ['{"id":2}']],
  );
});
