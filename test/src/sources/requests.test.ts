import assert from 'node:assert/strict';
import { test } from 'node:test';
import { proxyFromEnvironment } from '../../../dispatcher/dist/forward-proxy.js';
import { requestedPause } from '../../../dispatcher/dist/sources/process/rate-limit.js';
import fc from '../support/fast-check.js';
import { SimulatedApi, type SimulatedRequest } from './simulated-api.js';

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const plenty = { budget: '1000/1s' };
const json = (value: unknown, headers: Record<string, string> = {}) => ({ body: JSON.stringify(value), headers });
const LIST = { every: '10s', each: '/*', key: '/id' };
const items = (...ids: number[]) => ids.map((id) => ({ id }));

test('every common spelling of a rate limit gives its pause', () => {
  const date = 'Sat, 01 Jan 2000 00:00:00 GMT';
  for (const [headers, expected] of [
    [{ 'retry-after': 'Saturday, 01-Jan-00 00:00:30 GMT' }, 30_000],
    [{ 'retry-after': 'Sat Jan  1 00:00:30 2000' }, 30_000],
    [{ 'retry-after': '0.5' }, 500],
    [{ 'retry-after': '1700000030', date: new Date(17e11).toUTCString() }, 30_000],
    [{ 'retry-after-ms': '250', 'retry-after': '1' }, 250],
    [{ 'retry-after': 'soon' }, 'unknown'],
    [{ 'x-ratelimit-remaining': '0', 'x-ratelimit-reset': '2000-01-01T01:00:30+01:00' }, 30_000],
    [{ 'x-rate-limit-remaining': '0', 'x-rate-limit-reset': '30' }, 30_000],
    [{ 'x-ratelimit-remaining-requests': '0', 'x-ratelimit-reset-requests': '6m0.5s' }, 360_500],
    [{ 'ratelimit-remaining': '0', 'ratelimit-reset': '30' }, 30_000],
    [{ ratelimit: 'limit=100, remaining=0, reset=30' }, 30_000],
    [{ ratelimit: '"hour";r=7;t=999, "a,r=0;t=5";r=1, "minute";r=0;t=30' }, 30_000],
  ] as const) {
    const all: Record<string, string> = { date, ...headers };
    assert.equal(
      requestedPause(429, (name) => all[name] ?? null),
      expected,
      JSON.stringify(headers),
    );
  }
  assert.equal(
    requestedPause(200, (name) => (name === 'x-ratelimit-remaining' ? '0' : null)),
    undefined,
  );
  assert.equal(
    requestedPause(200, (name) => (name === 'ratelimit' ? '"a";r=0;t=3' : null)),
    3000,
  );
});

test('a server that allows half of the budget serves every stream, and then rejects under 2% of the requests', async () => {
  const api = new SimulatedApi({ budget: '600/1m' }, { every: '1s' });
  let acceptedAt = Number.NEGATIVE_INFINITY;
  const rejected: number[] = [];
  api.answer = ({ at }) => {
    if (at - acceptedAt < 200) return rejected.push(at) ? { status: 429 } : {};
    acceptedAt = at;
    return { body: '1' };
  };
  const streams = range(50).map((id) => api.subscribe(id));
  await api.run(60);
  assert.ok(streams.every(({ events }) => events.includes('1')));
  await api.run(600);
  const later = api.requests.filter(({ at }) => at > 60_000).length;
  assert.ok(
    later > 1800 && rejected.filter((at) => at > 60_000).length < 0.02 * later,
    `${rejected.length} of ${later}`,
  );
});

test('a URL that keeps asking for a pause backs off, so that the others get their turns', async () => {
  const api = new SimulatedApi({ ...plenty, concurrency: 1 }, { every: '1s' });
  api.answer = ({ path }) => (path === '/0' ? { status: 503, headers: { 'retry-after': '4' } } : { body: '1' });
  for (const id of range(10)) api.subscribe(id);
  await api.run(200);
  assert.ok(api.timesOf(0).length <= 7 && api.timesOf(5).length > 160, `${api.timesOf(0)} ${api.timesOf(5).length}`);
});

for (const status of [400, 404, 410, 422]) {
  test(`a stream that has had a value survives the status ${status}`, async () => {
    const api = new SimulatedApi(plenty, { every: '1s' });
    api.answer = ({ at }) => (at === 1000 ? { status } : { body: at ? '2' : '1' });
    const stream = api.subscribe(1);
    await api.run(3);
    assert.deepEqual(stream.events, ['1', `stale: api: the source answered ${status}`, '2']);
  });
}

test('error rules read statuses, bodies and headers, and the first match applies', async () => {
  const errors = JSON.parse(`[
    { "has": "/Note", "message": "/Note", "secondsFrom": "/wait", "then": "pause" },
    { "status": 404, "when": { "/gone": true }, "then": "refuse" },
    { "status": [404, 409], "then": "data" }]`);
  const api = new SimulatedApi({ ...plenty, errors }, { every: '10s' });
  const answers = [
    json({ Note: 'slow down', wait: 20 }),
    { status: 404, body: '[]' },
    { status: 404, ...json({ gone: true }) },
  ];
  api.answer = () => answers.shift()!;
  const stream = api.subscribe(1);
  await api.run(40);
  assert.deepEqual(api.timesOf(1), [0, 20, 30]);
  assert.deepEqual(stream.events, ['stale: api: rate limited for 20 s', '[]', 'end: api: the source answered 404']);
});

test('selected parts keep their digits, and keys can be objects, lists and member names', async () => {
  const body = '{"m":{"x":{"l":{"b":1,"a":2},"v":1234567890.123456789012,"n":1.10},"y":{"l":{"a":3},"v":1e400,"n":2}}}';
  const each = { every: '1h', each: '/m/*', body: '/v' };
  const api = new SimulatedApi(plenty, { ...each, key: '/l' }, { ...each, key: ['#', '/n'], where: { '/n': 1.1 } });
  api.answer = () => ({ body });
  const streams = [api.subscribe(1), api.subscribe(1, 1)];
  await api.run(0);
  assert.deepEqual(
    streams.map(({ events }) => events),
    [
      ['{"a":2,"b":1}=1234567890.123456789012', '{"a":3}=1e400', 'loaded'],
      ['["x",1.10]=1234567890.123456789012', 'loaded'],
    ],
  );
  assert.equal(api.requests.length, 1);
});

test('null and 204 are empty lists, and items that cannot be delivered are reported', async () => {
  const api = new SimulatedApi(plenty, LIST);
  const answers = [
    json(items(1)),
    json(null),
    json([{ id: 2 }, {}]),
    { status: 204 },
    json([{ id: 3, a: 1 }, { id: 3 }]),
    json([{ name: 'x' }]),
    json({}),
  ];
  api.answer = () => answers.shift()!;
  const stream = api.subscribe(1);
  await api.run(60);
  assert.deepEqual(stream.events, [
    ...['1={"id":1}', 'loaded', '-1', '2={"id":2}', 'gap', '-2', '3={"id":3}'],
    'stale: api: several items have the same key; list more pointers in "key"',
    'stale: api: an item has no key at /id',
    'stale: api: the response has no list at /*',
  ]);
});

/** Serves a list in pages of two, with ETags that do not cover the Link header. */
function paged(list: () => number[]) {
  return ({ query, etag }: SimulatedRequest) => {
    const page = Number(query.get('page') ?? 0);
    const ids = list().slice(2 * page, 2 * page + 2);
    const link =
      list().length > 2 * page + 2 ? `<?page=0>; rel="first", <?page=${page + 1}>; title="a,b"; rel="next"` : '';
    return etag === `${ids}` ? { status: 304 } : json(items(...ids), { etag: `${ids}`, link });
  };
}

test('a list follows its Link headers, notices a new last page, and confirms a removal with a second pass', async () => {
  let list = [1, 2, 3, 4];
  const api = new SimulatedApi(plenty, { ...LIST, body: '/id' });
  api.answer = paged(() => list);
  const stream = api.subscribe(1);
  await api.run(5);
  list = [1, 2, 3, 4, 5];
  await api.run(10);
  assert.deepEqual(stream.events.splice(0), ['1=1', '2=2', '3=3', '4=4', 'loaded', '5=5']);
  // Item 3 moves to the first page after that page has been read.
  const serve = api.answer;
  api.answer = (request) => {
    if (request.query.has('page')) list = [2, 3, 4, 5];
    return serve(request);
  };
  await api.run(35);
  assert.deepEqual(stream.events, ['-1']);
});

test('a cursor fills the body of a POST, and a rate limit between pages only delays the pass', async () => {
  const next = { cursor: '/end', more: '/more' };
  const api = new SimulatedApi(plenty, { ...LIST, each: '/nodes/*', post: { id: '{id}', after: '{$cursor}' }, next });
  const answers = [
    json({ nodes: items(1), end: 'a', more: true }),
    { status: 429 },
    json({ nodes: items(2), end: 'b', more: false }),
  ];
  api.answer = () => answers.shift()!;
  const stream = api.subscribe(7);
  await api.run(5);
  assert.deepEqual(
    api.requests.map(({ body }) => body),
    ['{"id":7}', '{"id":7,"after":"a"}', '{"id":7,"after":"a"}'],
  );
  assert.deepEqual(stream.events.slice(1), ['1={"id":1}', '2={"id":2}', 'loaded']);
});

test('a list is stale while its pages take longer than three intervals', async () => {
  const api = new SimulatedApi({ budget: '1/10s' }, { ...LIST, body: '/id' });
  api.answer = paged(() => range(10));
  const stream = api.subscribe(1);
  await api.run(50);
  stream.events.length = 0;
  await api.run(50);
  assert.deepEqual(stream.events, [
    'stale: api: polling is late: demand exceeds the budget or the concurrency',
    'live',
  ]);
});

test('a list that exceeds maxPages is stale and sends no tombstones', async () => {
  let list = [1, 2];
  const api = new SimulatedApi(plenty, { ...LIST, maxPages: 2, body: '/id' });
  api.answer = paged(() => list);
  const stream = api.subscribe(1);
  await api.run(5);
  list = [9, 8, 7, 6, 1, 2];
  await api.run(10);
  assert.deepEqual(stream.events, [
    '1=1',
    '2=2',
    'loaded',
    'stale: api: the list has more than 2 pages; raise "maxPages", or set "next" to "none" for only the first',
  ]);
});

test('a list that is too long from the start is stale, and not its first page', async () => {
  const api = new SimulatedApi(plenty, LIST, { ...LIST, body: '/id', next: 'none' });
  api.answer = paged(() => range(300));
  const [all, first] = [api.subscribe(1), api.subscribe(1, 1)];
  await api.run(5);
  assert.match(all.events.join(), /^stale: api: the list has more than 100 pages; raise "maxPages"[^=]*$/);
  assert.deepEqual(first.events, ['0=0', '1=1', 'loaded']);
});

test('a list that has been read across pages is stale when it becomes too long', async () => {
  let list = range(4);
  const api = new SimulatedApi(plenty, { ...LIST, body: '/id' });
  api.answer = paged(() => list);
  const stream = api.subscribe(1);
  await api.run(5);
  list = range(300).reverse();
  await api.run(10);
  assert.match(stream.events.slice(5).join(), /^stale: api: the list has more than 100 pages[^=-]*$/);
});

test('no cursor or link changes the origin or the shape of a request', async () => {
  const pieces = [
    '//evil.example',
    'http://evil.example/',
    'http://127.0.0.1.evil/',
    '@',
    '\\',
    '/',
    '..',
    '&x=1',
    '#',
    '"',
    '{id}',
    '\n',
  ];
  const text = fc
    .array(fc.oneof(fc.constantFrom(...pieces), fc.string()), { maxLength: 4 })
    .map((parts) => parts.join(''));
  const property = fc.property(text, async (value) => {
    const list = { ...LIST, each: '/items/*', maxPages: 2 };
    const byCursor = {
      ...list,
      path: '/{id}?after={$cursor}',
      post: { after: '{$cursor}' },
      next: { cursor: '/next' },
    };
    const api = new SimulatedApi(plenty, byCursor, { ...list, next: { url: '/next' } }, list);
    api.answer = () => json({ items: [], next: value }, { link: `<${value}>; rel=next` });
    for (const service of [0, 1, 2]) api.subscribe(service, service);
    await api.run(1);
    for (const { origin, path, query, body } of api.requests) {
      assert.equal(origin, 'http://127.0.0.1');
      if (body === undefined || query.size === 0) continue;
      assert.deepEqual([path, [...query], JSON.parse(body)], ['/0', [['after', value]], { after: value }]);
    }
  });
  await fc.assert(property, { numRuns: 100 });
});

test('a validator goes only to the resource that issued it', async () => {
  const api = new SimulatedApi(plenty, { every: '1s' });
  api.answer = ({ path, at, etag }) => {
    if (path === '/1') return { status: 302, headers: { location: at < 2000 ? '/10' : '/11' } };
    return etag ? { status: 304 } : { body: path.slice(1), headers: { etag: 'a' } };
  };
  const stream = api.subscribe(1);
  await api.run(3.5);
  assert.deepEqual([stream.events, api.source.client.statistics.notModified], [['10', '11'], 2]);
});

const BATCH = { path: '/prices?ids={$keys}', every: '10s', each: '/*', batch: { key: '{id}', at: '#' } };
const keysOf = ({ query }: SimulatedRequest) => query.get('ids')!.split(',');
const prices = (request: SimulatedRequest) =>
  json(Object.fromEntries(keysOf(request).map((key) => [key, Number(key)])));

test('1,000 keys in batches of 100 cost ten requests per interval, whenever they were subscribed', async () => {
  const api = new SimulatedApi(plenty, BATCH);
  api.answer = prices;
  const streams = [];
  for (const id of range(1000)) {
    streams.push(api.subscribe(id));
    if (id % 37 === 0) await api.run(0.7);
  }
  const perInterval = async () => {
    await api.run(30);
    api.requests.length = 0;
    await api.run(100);
    return api.requests.length / 10;
  };
  assert.equal(await perInterval(), 10);
  for (const [id, { events }] of streams.entries()) assert.deepEqual(events, [`${id}`]);
  for (const [id, { leave }] of streams.entries()) if (id % 10 > 0) leave();
  assert.equal(await perInterval(), 1);
});

test('one bad key in a batch is refused alone, and a key without an item is stale', async () => {
  const api = new SimulatedApi(plenty, BATCH);
  api.answer = (request) =>
    keysOf(request).includes('13') ? { status: 400 } : { body: prices(request).body.replace('"7"', '"x"') };
  const streams = range(64).map((id) => api.subscribe(id));
  await api.run(25);
  const special: Record<number, string> = {
    7: 'stale: api: the response has no item for this key',
    13: 'end: api: the source answered 400',
  };
  for (const [id, { events }] of streams.entries()) assert.deepEqual(events, [special[id] ?? `${id}`]);
  assert.ok(api.requests.length <= 16, `${api.requests.length}`);
});

test('once sends one request and completes the stream', async () => {
  const api = new SimulatedApi(plenty, { once: true, post: { prompt: '{id}' } });
  const stream = api.subscribe(1);
  await api.run(60);
  assert.deepEqual([stream.events, api.requests.length], [['1', 'end: completed'], 1]);
});

test('a token is renewed before it expires and once after a 401, and validators stay', async () => {
  const oauth = { url: 'http://login.test/token', form: { grant_type: 'client_credentials' } };
  const api = new SimulatedApi({ ...plenty, oauth }, { every: '10s' });
  let [issued, revoked] = [0, 0];
  api.answer = ({ path, headers, etag }) => {
    if (path === '/token') return json({ access_token: `token-${++issued}`, expires_in: 60 });
    if (Number(headers.authorization!.slice('Bearer token-'.length)) <= revoked) return { status: 401 };
    return etag ? { status: 304 } : { body: '1', headers: { etag: 'a' } };
  };
  const streams = [api.subscribe(1), api.subscribe(2)];
  await api.run(105);
  assert.equal(issued, 3);
  revoked = 3;
  await api.run(10);
  assert.deepEqual(
    [issued, api.source.client.statistics.messages, ...streams.map(({ events }) => events)],
    [4, 2, ['1'], ['1']],
  );
  revoked = Number.POSITIVE_INFINITY;
  await api.run(3600);
  assert.ok(issued < 30, `${issued}`);
});

test('the proxy comes from the environment, except for the hosts in NO_PROXY', () => {
  const environment = {
    HTTPS_PROXY: 'secure:1',
    http_proxy: 'http://plain:2',
    NO_PROXY: '.internal, Example.com:8080,::1',
  };
  for (const [url, expected] of [
    ['wss://feed.example.com', 'http://secure:1'],
    ['http://example.com', 'http://plain:2'],
    ['http://api.example.com:8080', undefined],
    ['https://db.internal', undefined],
    ['https://notinternal', 'http://secure:1'],
    ['http://[::1]:9', undefined],
    ['http://127.0.0.2', undefined],
    ['wss://localhost:9', undefined],
    ['http://notlocalhost', 'http://plain:2'],
  ] as const) {
    assert.equal(proxyFromEnvironment(new URL(url), environment), expected, url);
  }
});
