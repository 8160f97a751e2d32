import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { type Observed, observe, startApi, startSources, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

const budget = '1000/1s';
const open = (response: ServerResponse) => response.writeHead(200, { 'content-type': 'text/event-stream' });
const event = (data: unknown, id?: unknown) =>
  `${id === undefined ? '' : `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`;

function moduleWith(t: TestContext, message: string): string {
  const file = join(temporaryFolder(t), 'hooks.mjs');
  writeFileSync(file, `export default () => ({ message: ${message} });`);
  return file;
}

test('a topic that is subscribed later gets the values that the feed has sent unasked', async (t) => {
  const values = [
    { id: 'b', value: 2 },
    { id: 'a', value: 1 },
  ];
  const api = await startApi(t, (_, response) => open(response).write(values.map((each) => event(each)).join('')));
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket) => values.map((each) => socket.send(JSON.stringify(each))));
  const common = { topic: '{id}', messages: { topic: '/id', body: '/value' } };
  const params = stringParams('id');
  const { client } = await startSources(t, { api: { http: api.url, budget }, feed: { websocket: feed.url } }, [
    { code: 1, params, source: { name: 'api', path: '/', stream: 'sse', ...common } },
    { code: 2, params, source: { name: 'feed', ...common } },
  ]);
  for (const [id, value] of [
    ['a', '1'],
    ['b', '2'],
  ]) {
    const streams = [1, 2].map((code) => observe(client, code, { id }));
    await until(() => streams.every(({ texts }) => texts[0] === value), `${id} has its value`);
  }
  assert.deepEqual([api.requests.length, feed.dials], [1, 1]);
});

test('data that a feed sends unasked before its topic is taken up has a gap only after a takeover', async (t) => {
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.intercept = (value, socket) => {
    for (const id of ['a', 'b']) socket.send(JSON.stringify({ id, value }));
    return true;
  };
  const source = { name: 'feed', topic: '{id}', messages: { topic: '/id', body: '/value' } };
  const params = stringParams('id');
  const { client, local } = await startSources(t, { feed: { websocket: feed.url, open: ['login'] } }, [
    { code: 1, params, source },
    { code: 2, params, source: { ...source, subscribe: { add: '{$topics}' }, unsubscribe: { drop: '{$topics}' } } },
  ]);
  const streams: Observed[] = [];
  // The topic a arrives right after the login, and b before it is requested.
  for (const id of ['a', 'b']) {
    const stream = observe(client, 1, { id });
    streams.push(stream);
    await until(() => stream.texts.length > 0, `${id} has its value`);
    // Topics are taken up in order, so any gap comes before the answer to a later subscribe message.
    observe(client, 2, { id: `after-${id}` });
    await until(() => stream.texts.some((text) => text.includes(`after-${id}`)), 'the later topic is subscribed');
    assert.equal(stream.gaps, 0, id);
  }
  process.kill(local.logged.find(({ msg }) => msg === 'sources process started')!.pid as number, 'SIGKILL');
  await until(() => feed.dials === 2 && streams.every(({ gaps }) => gaps > 0), 'the takeover is reported as a gap');
});

test('an event for which a hook keeps failing is a gap, and the later events arrive', async (t) => {
  const history = [{ user: { name: 'a' } }, { user: null }, { user: { name: 'b' } }];
  const replay = (after: number) => history.map((each, at) => (at < after ? '' : event(each, at + 1))).join('');
  const api = await startApi(t, ({ headers }, response) =>
    open(response).write(replay(Number(headers['last-event-id'] ?? 0))),
  );
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket) => history.map((each) => socket.send(JSON.stringify(each))));
  const accidental = moduleWith(t, '({ user }) => ({ body: user.name })');
  const deliberate = moduleWith(
    t,
    '({ user }) => { if (!user) throw new Error("no user"); return { body: user.name }; }',
  );
  const sources = {
    first: { http: api.url, budget, module: accidental },
    second: { http: api.url, budget, module: deliberate },
    feed: { websocket: feed.url, dialEvery: '10ms', module: accidental },
  };
  const services = [
    { name: 'first', path: '/', stream: 'sse' },
    { name: 'second', path: '/', stream: 'sse' },
    { name: 'feed' },
  ];
  const { client } = await startSources(
    t,
    sources,
    services.map((source, at) => ({ code: at + 1, source })),
  );
  const streams = [1, 2, 3].map((code) => observe(client, code));
  await until(() => streams.every(({ texts }) => texts.at(-1) === '"b"'), 'the last event has arrived');
  for (const { gaps, state } of streams) assert.deepEqual([gaps > 0, state], [true, 'live']);
});

test('an event ID that the server keeps rejecting is given up with a gap, but survives an outage', async (t) => {
  const api = await startApi(t, ({ url, headers }, response) => {
    const count = api.requests.filter((each) => each.url === url).length;
    const id = headers['last-event-id'];
    if (count === 1) open(response).end(event('first', 1));
    else if (url === '/gone' ? id !== undefined : count === 2) response.writeHead(url === '/gone' ? 410 : 404).end();
    else open(response).write(event(id ?? 'new', 2));
  });
  const services = ['/gone', '/outage'].map((path, at) => ({
    code: at + 1,
    source: { name: 'api', path, stream: 'sse', resumes: true },
  }));
  const { client } = await startSources(t, { api: { http: api.url, budget } }, services);
  const streams = [observe(client, 1), observe(client, 2)];
  await until(() => streams.every(({ texts }) => texts.length === 2), 'both have continued');
  assert.deepEqual(
    streams.map(({ texts, gaps }) => [texts[1], gaps]),
    [
      ['"new"', 1],
      ['"1"', 0],
    ],
  );
});

test('an error event affects only the topic that it names', async (t) => {
  const text = [
    { id: 'a', price: 1 },
    { id: 'b', price: 1 },
    { id: 'b', error: 'halted' },
    { id: 'c', error: 'unknown' },
  ];
  let stream: ServerResponse | undefined;
  const api = await startApi(t, (_, response) => {
    stream = open(response);
    stream.write(':\n\n');
  });
  const errors = { message: '/error', topic: '/id' };
  const source = { name: 'api', path: '/', stream: 'sse', topic: '{id}', messages: { topic: '/id' } };
  const { client } = await startSources(t, { api: { http: api.url, budget, errors } }, [
    { code: 1, params: stringParams('id'), source },
  ]);
  const [a, b, c] = ['a', 'b', 'c'].map((id) => observe(client, 1, { id }));
  await until(() => stream !== undefined && [a, b, c].every((each) => each!.state === 'live'), 'all have joined');
  stream!.write(text.map((each) => event(each)).join(''));
  await until(() => c!.end !== undefined && b!.state === 'stale', 'the errors have arrived');
  assert.deepEqual([a!.state, b!.end, api.requests.length], ['live', undefined, 1]);
});

test('a reload changes what running streams receive, for batches, lists and feeds', async (t) => {
  const item = { id: 'a', cost: 7, shown: 1 };
  const api = await startApi(t, ({ url }, response) => {
    if (url === '/events') open(response).write(event(item));
    else if (url === '/pages') response.writeHead(200, { link: '</last>; rel="next"' }).end('[]');
    else response.end(JSON.stringify([item]));
  });
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket) => socket.send(JSON.stringify(item)));
  const sources = { api: { http: api.url, budget }, feed: { websocket: feed.url, dialEvery: '10ms' } };
  const services = (more: object, maxPages: number) =>
    [
      { name: 'api', path: '/?ids={$keys}', every: '1h', each: '/*', batch: { key: '{id}', at: '/id' }, ...more },
      { name: 'api', path: '/events', stream: 'sse', messages: more },
      { name: 'feed', messages: more },
      { name: 'api', path: '/pages', every: '1h', each: '/*', key: '/id', maxPages, ...more },
    ].map((source, at) => ({ code: at + 1, params: stringParams('id'), source }));
  const { client, reload } = await startSources(t, sources, services({}, 1));
  const streams = [1, 2, 3, 4].map((code) => observe(client, code, { id: 'a' }));
  await until(() => streams.every(({ texts, reasons }) => texts.length + reasons.length > 0), 'all have a result');
  await reload(sources, services({ body: '/shown' }, 2));
  await until(
    () => streams.every(({ texts, state }) => texts.at(-1)?.endsWith('1') && state === 'live'),
    'all have changed',
  );
});

test('a message without a key is no row of a table, and keepalives leave a quiet topic live', async (t) => {
  const noise = Array.from({ length: 120 }, (_, at) =>
    at % 2 ? { event: 'x:pong', at } : { event: 'x:subscription_succeeded', id: 'a' },
  );
  const messages = [...noise, { event: 'row', id: 'a' }, { event: 'row' }, { event: 'row', id: 'b' }];
  const api = await startApi(t, (_, response) => open(response).write(messages.map((each) => event(each)).join('')));
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.server.on('connection', (socket) => messages.map((each) => socket.send(JSON.stringify(each))));
  const selection = { when: { '/event': 'row' }, key: '/id', body: '/event' };
  const { client } = await startSources(t, { api: { http: api.url, budget }, feed: { websocket: feed.url } }, [
    { code: 1, source: { name: 'api', path: '/', stream: 'sse', messages: selection } },
    { code: 2, source: { name: 'feed', messages: selection } },
  ]);
  const streams = [1, 2].map((code) => observe(client, code));
  await until(() => streams.every(({ texts }) => texts.at(-1) === 'b="row"'), 'the last row has arrived');
  for (const { texts, reasons, gaps } of streams)
    assert.deepEqual([texts, reasons, gaps], [['a="row"', 'b="row"'], [], 1]);
});

test('a reload that changes what a source selects drops its cached answers', async (t) => {
  const api = await startApi(t, (_, response) => response.end('{"cost":7,"shown":1}'));
  const sources = (timeout: string) => ({ api: { http: api.url, budget, timeout } });
  const services = (more: object) => [
    { code: 1, cache: '1h', source: { name: 'api', path: '/', once: true, ...more } },
  ];
  const { client, reload } = await startSources(t, sources('10s'), services({}));
  await client.request(1);
  await reload(sources('11s'), services({}));
  await client.request(1);
  assert.equal(api.requests.length, 1);
  await reload(sources('11s'), services({ body: '/shown' }));
  assert.equal((await client.request(1)).text(), '1');
});

test('status 204 empties the table of a module', async (t) => {
  const api = await startApi(t, (_, response) =>
    api.requests.length === 1 ? response.end('[1]') : response.writeHead(204).end(),
  );
  const module = moduleWith(t, '(ids) => ids.map((key) => ({ key, body: key }))');
  const { client } = await startSources(t, { api: { http: api.url, budget, module } }, [
    { code: 1, keep: 'lastPerKey', source: { name: 'api', path: '/', every: '50ms' } },
  ]);
  const { texts } = observe(client, 1);
  await until(() => api.requests.length > 3 && texts.length > 1, 'the list is empty');
  assert.deepEqual(texts, ['1=1', '-1']);
});

test('a later service gets the values that a subscribed topic has sent only once', async (t) => {
  let rows = [{ id: 'a', one: 1, two: 2 }];
  const feed = await MockFeed.start(t, dialects.kraken);
  feed.intercept = (request, socket) => {
    if (JSON.parse(request).method === 'subscribe') socket.send(JSON.stringify({ symbol: 'A', rows }));
  };
  const common = { each: '/rows/*', topic: '$/symbol' };
  const selections = [
    { key: '/id', body: '/one' },
    { key: '/id', body: '/two' },
    { body: '/two' },
    { key: '/id', body: '/two', removed: { '/gone': true } },
  ];
  const services = selections.map((more, at) => ({
    code: at + 1,
    params: stringParams('symbol'),
    source: { name: 'feed', ...dialects.kraken.service, messages: { ...common, ...more } },
  }));
  const { client } = await startSources(
    t,
    { feed: { websocket: feed.url, sendEvery: '5ms', dialEvery: '10ms' } },
    services,
  );
  const streams: Observed[] = [];
  for (const [at, text] of ['a=1', 'a=2', '2', 'a=2'].entries()) {
    streams.push(observe(client, at + 1, { symbol: 'A' }));
    await until(() => streams[at]!.texts[0] === text, `service ${at + 1} has its value`);
  }
  rows = [];
  feed.cut();
  await until(
    () => streams[3]!.texts.at(-1) === '-a' && streams[3]!.state === 'live',
    'the empty snapshot has emptied the table',
  );
});

test('error rules see the events that "messages.event" leaves out', async (t) => {
  const api = await startApi(t, (_, response) => open(response).write(`event: error\n${event({ error: 'expired' })}`));
  const errors = JSON.parse('[{"has":"/error","message":"/error","then":"retry"}]');
  const source = { name: 'api', path: '/', stream: 'sse', messages: { event: 'update' } };
  const { client } = await startSources(t, { api: { http: api.url, budget, errors } }, [{ code: 1, source }]);
  const { reasons } = observe(client, 1);
  await until(() => reasons.includes('api: the source reported: expired'), 'the rule has matched');
});

test('JSON in another character set than UTF-8 fails, and the reason names a module', async (t) => {
  const api = await startApi(t, (_, response) =>
    response
      .writeHead(200, { 'content-type': 'application/json; charset=windows-1252' })
      .end(Buffer.from('"21 \x80"', 'latin1')),
  );
  const { client } = await startSources(t, { api: { http: api.url, budget } }, [
    { code: 1, source: { name: 'api', path: '/', once: true }, retry: false },
  ]);
  await assert.rejects(client.request(1), /not JSON in UTF-8; set "module"/);
});

test('a reload of a query parameter that is no credential polls again at once', async (t) => {
  const api = await startApi(t, ({ url }, response) => response.end(JSON.stringify(url)));
  const sources = (shop: string) => ({ api: { http: api.url, budget, query: { shop } } });
  const services = [{ code: 1, source: { name: 'api', path: '/', every: '1h' } }];
  const { client, reload } = await startSources(t, sources('test'), services);
  const { texts } = observe(client, 1);
  await until(() => texts.length === 1, 'the first value has arrived');
  await reload(sources('prod'), services);
  await until(() => texts[1] === '"/?shop=prod"', 'the value follows the reload');
});
