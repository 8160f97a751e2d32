// Responses that state that they are partial, unfinished or of another type.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startApi, startSources } from './harness.js';
import { HOUR, machineOf } from './saving-machine.js';
import { type SimulatedAnswer, SimulatedApi } from './simulated-api.js';

const plenty = { budget: '1000/1s' };
const VALUE = { every: '10s' };
const TABLE = { ...VALUE, each: '/*', key: '/id', body: '/id' };
const NEXT = { link: '<?page=2>; rel="next"' };
const rows = (...ids: number[]) => JSON.stringify(ids.map((id) => ({ id })));

/** Returns the events of a stream whose successive polls get the answers, of which the last is repeated. */
async function eventsOf(service: object, ...answers: SimulatedAnswer[]): Promise<string> {
  const api = new SimulatedApi(plenty, service);
  api.answer = () => answers[api.requests.length - 1] ?? answers.at(-1)!;
  const { events } = api.subscribe(1);
  await api.run(10 * answers.length + 5);
  return events.join();
}

test('a value whose response links a next page is stale until the link is gone', async () => {
  const [whole, part] = [{ body: '[1]' }, { body: '[1]', headers: NEXT }];
  assert.match(await eventsOf(VALUE, whole, part, whole), /^\[1\],stale: .*"each".*"next" to "none".*,live$/);
  assert.match(await eventsOf({ once: true }, part), /^end: api: the response is one page of a list/);
  assert.equal(await eventsOf({ ...VALUE, next: 'none' }, part), '[1]');
});

test('a request with "once" and "each" answers with the items of all pages', async () => {
  const pages = [{ body: rows(1, 2), headers: NEXT }, { body: rows(3) }];
  assert.equal(await eventsOf({ once: true, each: '/*', body: '/id' }, ...pages), '[1,2,3],end: completed');
});

test('a call is refused if it would get only the last item', async (t) => {
  const { url } = await startApi(t, (_, response) => response.end(rows(1, 2)));
  const services = [{ code: 1, source: { name: 'api', path: '/', once: true, each: '/*', key: '/id' } }];
  const { client } = await startSources(t, { api: { http: url, ...plenty } }, services);
  await assert.rejects(client.request(1), { code: 'REFUSED', message: /remove "key"/ });
});

test('services with and without "next": "none" share a request, and judge it separately', async () => {
  const api = new SimulatedApi(plenty, VALUE, { ...VALUE, next: 'none' });
  api.answer = ({ etag }) => (etag ? { status: 304 } : { body: '[1]', headers: { ...NEXT, etag: 'a' } });
  const [whole, first] = [api.subscribe(1, 0), api.subscribe(1, 1)];
  await api.run(25);
  assert.match(whole.events.join(), /^stale: [^[]*$/);
  assert.deepEqual([first.events, api.requests.length], [['[1]'], 3]);
});

test('a 304 does not hide that a full page has got a successor', async () => {
  const api = new SimulatedApi(plenty, VALUE);
  api.answer = ({ etag, at }) =>
    etag ? { status: 304 } : { body: '[1,2,3,4,5]', headers: { etag: 'a', ...(at > 0 && NEXT) } };
  const { events } = api.subscribe(1);
  await api.run(15);
  assert.match(events.at(-1)!, /^stale/);
});

test('a 304 does not hide a second page, whatever the size of the first', async () => {
  for (const ids of [[], [1], [1, 2, 3]]) {
    const api = new SimulatedApi(plenty, TABLE);
    api.answer = ({ etag, at, query }) => {
      if (query.has('page')) return { body: rows(9) };
      return etag ? { status: 304 } : { body: rows(...ids), headers: { etag: 'a', ...(at > 0 && NEXT) } };
    };
    const { events } = api.subscribe(1);
    await api.run(15);
    assert.equal(events.at(-1), '9=9');
  }
});

test('a list without pages is polled with its ETag', async () => {
  const api = new SimulatedApi(plenty, { ...TABLE, next: 'none' });
  api.answer = ({ etag }) => (etag ? { status: 304 } : { body: rows(1), headers: { etag: 'a' } });
  api.subscribe(1);
  await api.run(25);
  assert.equal(api.source.client.statistics.notModified, 2);
});

test('a parameter without a value does not hide the next page', async () => {
  for (const link of [
    '</a.css>; rel=preload; crossorigin, </p2>; rel="next"',
    '</a.css>; crossorigin , </p2?a=b;c,d>; title="a;b,\\"c"; rel=next; nopush',
    '</p2>; nopush; rel="next"',
  ]) {
    const api = new SimulatedApi(plenty, TABLE);
    api.answer = ({ path }) => (path === '/p2' ? { body: rows(2) } : { body: rows(1), headers: { link } });
    const { events } = api.subscribe(1);
    await api.run(5);
    assert.equal(events.join(), '1=1,2=2,loaded', link);
  }
});

test('a malformed Link header does not end a list', async () => {
  const answer = { body: rows(1), headers: { link: '/?page=2; rel="next"' } };
  assert.match(await eventsOf(TABLE, answer), /^stale: api: the Link header is malformed; set "next"/);
  assert.equal(await eventsOf({ ...TABLE, next: 'none' }, answer), '1=1,loaded');
});

test('a range that is not whole deletes no row', async () => {
  const whole = { body: rows(1, 2) };
  const part = (status: number, range: string) => ({ status, headers: { 'content-range': range }, body: rows(1) });
  for (const answer of [part(206, '0-0/2'), part(206, 'items 1-1/2'), part(206, '0-0/*'), part(200, 'posts 0-0/2')]) {
    assert.match(await eventsOf(TABLE, whole, answer), /^1=1,2=2,loaded,stale: .*only a range.*"none"[^,]*$/);
    assert.match(await eventsOf({ ...TABLE, next: 'none' }, whole, answer), /,-2$/);
  }
  for (const answer of [part(206, '0-0/1'), part(200, '0-0/*')])
    assert.match(await eventsOf(TABLE, whole, answer), /,-2$/);
  const errors = JSON.parse('[{"status":206,"then":"data"}]');
  assert.match(await eventsOf({ ...TABLE, errors }, whole, part(206, '0-0/2')), /,-2$/);
});

test('a poll retries a 202, unless a rule declares it to be data', async () => {
  const [ready, unready] = [{ body: '[1]' }, { status: 202, body: '{}' }];
  assert.match(await eventsOf(VALUE, ready, unready, ready), /^\[1\],stale: .*202, "then": "data"} to "errors",live$/);
  assert.match(await eventsOf(VALUE, ready, { ...ready, status: 202 }), /^\[1\],stale/);
  const errors = JSON.parse('[{"status":202,"then":"data"}]');
  assert.equal(await eventsOf({ ...VALUE, errors }, ready, unready), '[1],{}');
});

test('the reason for a response of another type names "module"', async () => {
  const page = { headers: { 'content-type': 'text/html' }, body: '<html>' };
  assert.match(await eventsOf(VALUE, { body: '1' }, page), /^1,stale: .*set "module" to decode .*"text\/html"$/);
});

test('a polled POST does not become a GET at a 301', async () => {
  const moved = { status: 301, headers: { location: '/new' } };
  const api = new SimulatedApi(plenty, { ...VALUE, post: {} });
  api.answer = ({ path }) => (path === '/new' ? { body: '"usage"' } : moved);
  const { events } = api.subscribe(1);
  await api.run(5);
  assert.deepEqual(events, ['stale: api: the source answered a POST with 301; set "path" to the new address']);
});

test('a poll is due when its date changes, also after a restart', async (t) => {
  // The simulated day begins at 08:00 UTC.
  const start = machineOf(t);
  const service = { path: '/{id}?day={$now+15h:date}', every: '1d' };
  const first = start({ service });
  first.answer = ({ query }) => ({ body: `"${query.get('day')}"` });
  const events = await first.read();
  await first.run(2 * HOUR);
  assert.deepEqual(
    [events, first.timesOf(1)],
    [
      ['"2027-01-15"', '"2027-01-16"'],
      [0, HOUR],
    ],
  );
  const second = start({ service, downtime: 22 * HOUR });
  second.answer = first.answer;
  assert.deepEqual([await second.read(), second.requests.length], [['"2027-01-16"'], 0]);
  const third = start({ service: { ...service, every: '7d' }, downtime: 2 * HOUR });
  third.answer = first.answer;
  assert.deepEqual(await third.read(), ['"2027-01-17"']);
});

test('the answer to a request from before midnight is not taken for the new date', async (t) => {
  const api = machineOf(t)({ service: { path: '/{id}?day={$now:date}', every: '1d' } });
  api.answer = ({ query }) => {
    if (api.requests.length === 1) api.stepClock(16 * HOUR + 1);
    return { body: `"${query.get('day')}"` };
  };
  assert.equal((await api.read()).at(-1), '"2027-01-16"');
});
