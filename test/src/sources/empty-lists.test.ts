// Only a response that states an empty list empties a table.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const json = (value: unknown) => ({ body: JSON.stringify(value) });

/** Returns what a stream receives for the last of the answers. */
async function outcomeOf(service: object, answers: SimulatedAnswer[], source: object = {}): Promise<string> {
  const api = new SimulatedApi({ budget: '1000/1s', ...source }, { every: '10s', ...service });
  api.answer = () => answers[api.requests.length - 1]!;
  const stream = api.subscribe(1);
  await api.run(10 * (answers.length - 1) - 1);
  if (answers.length > 1) stream.events.length = 0;
  await api.run(5);
  return stream.events.join();
}

const ROW = { id: 1, state: 'open' };
const TABLE = { each: '/*', key: '/id' };
const NESTED = { each: '/data/*', key: '/id' };
const BATCH = { ...TABLE, path: '/?ids={$keys}', batch: { key: '{id}', at: '/id' } };

test('an empty list, null and 204 remove the rows', async () => {
  for (const answer of [json([]), json(null), { status: 204 }, json([{ id: 2, state: 'closed' }])]) {
    assert.equal(await outcomeOf({ ...TABLE, where: { '/state': 'open' } }, [json([ROW]), answer]), '-1');
  }
  for (const rest of [
    {},
    { error: null },
    { error: [] },
    { errors: [], success: true },
    { error: 0 },
    { message: 'none' },
  ]) {
    assert.equal(await outcomeOf(NESTED, [json({ data: [ROW] }), json({ data: [], ...rest })]), '-1');
  }
  assert.equal(await outcomeOf({ each: '/*', key: '#' }, [json({ 1: ROW }), json({})]), '-1');
});

test('"missing": "empty" takes a response without a list for an empty one', async () => {
  for (const answer of [json({}), { status: 201 }, json({ data: null, error: 'no results' })]) {
    assert.equal(await outcomeOf({ ...NESTED, missing: 'empty' }, [json({ data: [ROW] }), answer]), '-1');
  }
});

test('an empty body or an error object makes a table stale, also as the first response of a new runner', async () => {
  const errors = [
    { error: 'down' },
    { error: { id: 7, code: 500 } },
    { message: 'try later' },
    [{ error: { type: 1 } }],
  ];
  const answers = [{ status: 200 }, { status: 201 }, ...errors.map(json)];
  const services = [TABLE, { ...TABLE, where: { '/state': 'open' } }, BATCH];
  for (const service of services) {
    for (const answer of answers) {
      for (const before of [[], [json([ROW])]]) {
        assert.match(
          await outcomeOf(service, [...before, answer]),
          /^stale: [^,]*$/,
          JSON.stringify([service, answer]),
        );
      }
    }
  }
});

test('an error object does not replace the members of an object that is the list', async () => {
  const service = { each: '/*', key: '#' };
  assert.match(
    await outcomeOf(service, [json({ a: ROW }), json({ error: 'down', code: 5 })]),
    /^stale: .* reports an error/,
  );
  assert.equal(await outcomeOf(service, [json({ ok: 5, error: 2 })]), 'ok=5,error=2,loaded');
});

test('an error beside an empty list, a null item or a null value makes the stream stale', async () => {
  const errors = [{ message: 'timeout' }];
  for (const body of [
    { data: null, errors },
    { data: [], success: false },
    { data: [null, { id: 2 }], errors },
  ]) {
    assert.match(await outcomeOf(NESTED, [json({ data: [ROW] }), json(body)]), /^stale: .* reports an error/);
  }
  assert.match(
    await outcomeOf({ body: '/data' }, [json({ data: 1 }), json({ data: null, errors })]),
    /^stale: .* reports an error/,
  );
});

test('a 202 without a body does not replace a value, but completes a request with "once"', async () => {
  assert.match(await outcomeOf({}, [json(1), { status: 202 }]), /^stale: api: the source answered 202/);
  assert.equal(await outcomeOf({ every: undefined, once: true }, [{ status: 202 }]), 'null,end: completed');
  const selecting = { every: undefined, once: true, body: '/result' };
  assert.equal(await outcomeOf(selecting, [{ status: 202 }]), 'stale: api: the source answered 202 without a body');
});

test('a negated error rule does not match an unchanged response', async () => {
  const errors = [{ when: { '/code': { not: 0 } }, ...JSON.parse('{"then":"retry"}') }];
  const first = { ...json({ code: 0 }), headers: { etag: 'a' } };
  for (const second of [first, { status: 304 }]) assert.equal(await outcomeOf({}, [first, second], { errors }), '');
});

test('a failed part of a nested list keeps its rows, and a part that is only empty loses them', async () => {
  const service = { each: '/results/*/rows/*', key: '/id' };
  const outcomeWith = (part: object, rest = {}) =>
    outcomeOf(service, [
      json({ results: [{ rows: [{ id: 1 }] }, { rows: [{ id: 2 }] }] }),
      json({ results: [{ rows: [{ id: 1 }] }, part], ...rest }),
    ]);
  assert.match(await outcomeWith({ error: 'timeout' }), /^stale: .* reports an error/);
  for (const rows of [null, [{ id: null }]])
    assert.match(await outcomeWith({ rows }, { errors: ['x'] }), /^stale: .* reports an error/);
  for (const part of [{}, { rows: null }, { rows: [] }]) assert.equal(await outcomeWith(part), '-2');
});

test('a list of errors is not a list of rows, and an object with items may follow an array', async () => {
  const error = json([{ error: { type: 1, description: 'unauthorized user' } }]);
  assert.match(await outcomeOf({ each: '/*', key: '#' }, [json({ 1: ROW }), error]), /^stale: .* reports an error/);
  assert.equal(await outcomeOf(TABLE, [json([ROW, { id: 2 }]), json({ 1: { id: 2 } })]), '-1');
});

test('a rule that accepts a response, or a code of success, overrules its member "error"', async () => {
  const errors = JSON.parse('[{"when":{"/error":"none"},"then":"data"}]');
  for (const error of ['none', { code: 0, message: 'OK' }]) {
    assert.equal(await outcomeOf(NESTED, [json({ data: [ROW], error }), json({ data: [], error })], { errors }), '-1');
  }
});

test('an item of a batch with pages is removed only after two passes', async () => {
  const service = {
    ...NESTED,
    path: '/?ids={$keys}&at={$cursor}',
    next: { cursor: '/next' },
    batch: { key: '{id}', at: '/line' },
  };
  const api = new SimulatedApi({ budget: '1000/1s' }, { every: '10s', ...service });
  api.answer = ({ query, at }) =>
    json(query.has('at') ? { data: at < 5000 ? [{ id: 2, line: 1 }] : [] } : { data: [{ id: 1, line: 1 }], next: 'a' });
  const { events } = api.subscribe(1);
  await api.run(15);
  assert.equal(events.at(-1), 'loaded');
  await api.run(10);
  assert.equal(events.at(-1), '-2');
});

test('"emptyBody": "empty" takes an empty or blank body for an empty list', async () => {
  for (const service of [TABLE, NESTED, BATCH]) {
    const rows = json(service === NESTED ? { data: [ROW] } : [ROW]);
    for (const answer of [{}, { body: '\r\n' }, { status: 201 }])
      assert.equal(await outcomeOf({ ...service, emptyBody: 'empty' }, [rows, answer]), '-1');
    for (const answer of [{ status: 500 }, { body: '<html>' }])
      assert.match(await outcomeOf({ ...service, emptyBody: 'empty' }, [rows, answer]), /^stale: [^,]*$/);
  }
});

test('an empty body with status 200 keeps the rows despite "missing", and the reason names "emptyBody"', async () => {
  assert.equal(
    await outcomeOf({ ...TABLE, missing: 'empty' }, [json([ROW]), {}]),
    'stale: api: the source answered 200 without a body; set "emptyBody" to "empty" if that means an empty list',
  );
});

test('services with the same request each follow their own "emptyBody"', async () => {
  for (const order of [
    [0, 1],
    [1, 0],
  ]) {
    const service = { every: '10s', ...TABLE };
    const api = new SimulatedApi({ budget: '1000/1s' }, { ...service, emptyBody: 'empty' }, service);
    api.answer = () => (api.now < 5000 ? json([ROW]) : {});
    const streams = new Map(order.map((index) => [index, api.subscribe(1, index).events]));
    await api.run(15);
    assert.equal(streams.get(0)!.at(-1), '-1');
    assert.match(streams.get(1)!.at(-1)!, /^stale: .*without a body/);
  }
});
