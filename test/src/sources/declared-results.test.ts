// The error rules "data" and "empty", and a service's own rules.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const TABLE = { every: '10s', each: '/*', key: '/id' };
const VALUE = { every: '10s' };
const json = (value: unknown, status = 200) => ({ status, body: JSON.stringify(value) });
const ruleOf = (conditions: object, action: string): object =>
  Object.fromEntries([...Object.entries(conditions), ['then', action]]);
const PAGE = '<h1>Service Unavailable</h1>';

/** Returns what a stream that has one row receives for the next answer, and the advice that is logged. */
async function outcomeOf(service: object, errors: object[], answer: SimulatedAnswer, source: object = {}) {
  const api = new SimulatedApi({ budget: '1000/1s', errors, ...source }, service);
  api.answer = () => (api.requests.length === 1 ? json([{ id: 1 }]) : answer);
  const stream = api.subscribe(1);
  await api.run(9);
  stream.events.length = 0;
  await api.run(5);
  return {
    events: stream.events.join(),
    advice: api.warnings.flatMap((each) => ('advice' in each ? String(each.advice) : [])),
  };
}

const eventsOf = async (...given: Parameters<typeof outcomeOf>) => (await outcomeOf(...given)).events;

for (const status of [200, 404, 503]) {
  test(`"data" requires a readable body with status ${status}`, async () => {
    const rules = [ruleOf({ status }, 'data')];
    assert.equal(await eventsOf(TABLE, rules, json([{ id: 2 }], status)), '-1,2={"id":2}');
    for (const service of [TABLE, VALUE, { ...TABLE, missing: 'empty', emptyBody: 'empty' }]) {
      for (const body of [PAGE, '', ' \n', '[{"id": 2'])
        assert.match(
          await eventsOf(service, rules, { status, body }),
          new RegExp(`^stale: api: the source answered ${status}[^,]*(, but [^,]*)?$`),
        );
    }
  });

  test(`"empty" ignores the body with status ${status}`, async () => {
    const headers = { 'x-empty': '1' };
    const rules = [ruleOf({ status, headers }, 'empty')];
    for (const body of [PAGE, '', '{"message": "none"}', '[{"id": 1}]', '[{"id":1}]']) {
      assert.equal(await eventsOf(TABLE, rules, { status, headers, body }), '-1');
      assert.equal(await eventsOf(VALUE, rules, { status, headers, body }), 'null');
    }
  });
}

test('"data" takes an error beside an empty list', async () => {
  const nested = { ...TABLE, each: '/items/*' };
  const api = new SimulatedApi({ budget: '1000/1s', errors: [ruleOf({ has: '/error' }, 'data')] }, nested);
  api.answer = () => json(api.requests.length === 1 ? { items: [{ id: 1 }] } : { items: [], error: 'none' });
  const stream = api.subscribe(1);
  await api.run(15);
  assert.equal(stream.events.at(-1), '-1');
});

test('an error body has the size limit of any other if a rule takes it for data', async () => {
  const large = json([{ id: 2, text: 'x'.repeat(100_000) }], 503);
  const keys = { ...TABLE, body: '/id' };
  const rules = [ruleOf({ status: 503 }, 'data')];
  assert.equal(await eventsOf(keys, rules, large), '-1,2=2');
  assert.equal(
    await eventsOf(keys, rules, large, { maxBody: '80KiB' }),
    'stale: api: the response exceeds 81920 bytes',
  );
  assert.equal(await eventsOf(keys, [ruleOf({ status: 503 }, 'empty')], large, { maxBody: '80KiB' }), '-1');
  const both = [ruleOf({ status: 503, has: '/0' }, 'data'), ruleOf({ status: 503 }, 'empty')];
  assert.match(await eventsOf(keys, both, large, { maxBody: '80KiB' }), /^stale/);
});

test("a service's rules precede those of its source, and do not reach a service with the same request", async () => {
  const own = { ...TABLE, errors: [ruleOf({ status: 404 }, 'empty')] };
  const errors = [ruleOf({ status: 404 }, 'retry'), ruleOf({ status: 503 }, 'data')];
  const api = new SimulatedApi({ budget: '1000/1s', errors }, own, TABLE, own);
  const streams = [0, 1, 2].map((service) => api.subscribe(1, service));
  const lastEvents = async (answer: SimulatedAnswer) => {
    api.answer = () => answer;
    await api.run(30);
    return streams.map(({ events }) => events.at(-1));
  };
  await lastEvents(json([{ id: 1 }]));
  assert.equal(api.timesOf(1).filter((time) => time === 0).length, 2);
  assert.deepEqual(await lastEvents({ status: 404 }), ['-1', 'stale: api: the source answered 404', '-1']);
  assert.equal((await lastEvents(json([{ id: 2 }], 503)))[0], '2={"id":2}');
});

test('"empty" ends a counted list, but not one whose next page was announced', async () => {
  const errors = [ruleOf({ status: 404 }, 'empty')];
  for (const [more, isLive] of [
    [{ path: '/{id}?page={$cursor}', next: { page: 1 } }, true],
    [{ path: '/{id}?page={$cursor}', next: { page: 1, total: '/0/total' } }, false],
    [{ next: 'link' }, false],
  ] as const) {
    const api = new SimulatedApi({ budget: '1000/1s', errors }, { ...TABLE, ...more });
    const first = { ...json([{ id: 1, total: 2 }]), headers: { link: '</1?page=2>; rel="next"' } };
    api.answer = ({ query }) => (query.get('page') === '2' ? { status: 404 } : first);
    const stream = api.subscribe(1);
    await api.run(8);
    assert.match(stream.events.join(), isLive ? /^1=\{"id":1.*\}(,loaded)?$/ : /^stale: .*answered 404 for page 2$/);
  }
});

test('the validators of an error page are not sent', async () => {
  const api = new SimulatedApi({ budget: '1000/1s', errors: [ruleOf({ status: 404 }, 'empty')] }, TABLE);
  api.answer = () => ({ status: 404, headers: { etag: '"page"' }, body: PAGE });
  api.subscribe(1);
  await api.run(15);
  assert.deepEqual(
    api.requests.map(({ etag }) => etag),
    [undefined, undefined],
  );
});

test('a file that is restored with its earlier date is noticed', async () => {
  const api = new SimulatedApi({ budget: '1000/1s' }, VALUE);
  let file = { modified: 'Tue, 10 Jun 2025 08:00:00 GMT', body: '2' };
  api.answer = ({ headers }) => ({
    headers: { 'last-modified': file.modified, date: 'Tue, 17 Jun 2025 08:00:00 GMT' },
    ...(Date.parse(file.modified) <= Date.parse(headers['if-modified-since']!) ? { status: 304 } : { body: file.body }),
  });
  const stream = api.subscribe(1);
  await api.run(15);
  file = { modified: 'Mon, 02 Jun 2025 08:00:00 GMT', body: '1' };
  await api.run(10);
  assert.deepEqual(stream.events, ['2', '1']);
});

function messagesOf(source: object, service: object, code: unknown = 1): string {
  const input = {
    listen: ['tcp://127.0.0.1:0'],
    sources: { api: source },
    services: [{ code, source: { name: 'api', ...service } }],
  };
  try {
    const { warnings } = parseConfiguration(Buffer.from(JSON.stringify(input)), { baseDirectory: '/' });
    return warnings.map(({ message }) => `warning: ${message}`).join('\n');
  } catch (error) {
    return (error as Error).message;
  }
}

test('the check refuses "accept", "earlierDate" and rules that cannot apply', () => {
  const [http, poll] = [
    { http: 'http://127.0.0.1', budget: '1/1s' },
    { path: '/', every: '1s' },
  ];
  const accept = (status: unknown) => ({ errors: [ruleOf({ status }, 'accept')] });
  assert.match(messagesOf({ ...http, ...accept(404) }, poll), /"accept" has been removed: write "data" .* or "empty"/);
  assert.match(messagesOf(http, { ...poll, ...accept(500) }), /"accept" has been removed/);
  assert.match(messagesOf({ ...http, earlierDate: 'fetch' }, poll), /has been removed: .* delete this line/);
  const empty = { errors: [ruleOf({ has: '/none' }, 'empty')] };
  assert.match(messagesOf(http, { path: '/', stream: 'sse', ...empty }), /"empty" applies only to polls/);
  assert.match(messagesOf({ websocket: 'ws://127.0.0.1', ...empty }, {}), /"empty" applies only to polls/);
  assert.match(messagesOf({ websocket: 'ws://127.0.0.1' }, accept(404)), /applies only to HTTP sources/);
  assert.match(messagesOf(http, { ...poll, errors: [ruleOf({ status: 403 }, 'renew')] }), /"renew" requires "oauth"/);
  assert.match(messagesOf(http, poll, '1001'), /a source needs a number as the code: write 1001 without quotes/);
  assert.match(messagesOf(http, poll, '1-2'), /a source needs a single service code, not a range/);
});
