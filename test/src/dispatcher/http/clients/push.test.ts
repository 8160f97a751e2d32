import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import * as publisher from '@trunkline/publisher';
import * as subscriber from '@trunkline/subscriber';
import { EventReader } from '../../../support/event-reader.js';
import { InProcessDaemon, quiet } from '../../../support/in-process-daemon.js';
import { eventFor, post, postLines } from '../../../support/posts.js';
import { freePort } from '../../../support/process-system.js';
import { pushed } from '../../../support/pushed.js';
import { until } from '../../../support/wait.js';

const schemaOf = (type: string) => ({ type: 'object', properties: { user: { type } }, required: ['user'] });

async function start(t: TestContext, options: object = {}, more: object = {}) {
  const file = (own: object) => ({
    listen: ['tcp://127.0.0.1:0'],
    http: '127.0.0.1:0',
    services: [
      { code: 1, name: 'inbox', ...pushed, ...own },
      { code: 2 },
      { code: 3, kind: 'queue', storage: 'memory' },
    ],
    ...more,
  });
  const local = await InProcessDaemon.open(t, file(options));
  const url = (path: string, service = 'inbox') => `${local.dispatcher.httpAddress}/services/${service}/${path}`;
  const service = () => local.dispatcher.registry.service(1)!;
  return {
    local,
    url,
    service,
    send: (user: string, body: unknown) => post(url(`publish?params.user=${user}`), JSON.stringify(body)),
    read: async (user: string, query = '') =>
      (await EventReader.open(t, url(`stream?params.user=${user}&${query}`))).received('event: snapshot'),
    async leave(reader: EventReader) {
      const before = service().subscribers;
      reader.response.destroy();
      await until(() => service().subscribers < before, 'the page has left');
      return `after=${reader.lastId}`;
    },
    async client() {
      const client = await subscriber.connect(local.address, quiet);
      t.after(() => client.close());
      return client;
    },
    reload(own: object) {
      local.write(file(own));
      return local.dispatcher.reloadFile();
    },
  };
}

test('a post reaches the subscribers of its params, through their filters', async (t) => {
  const { url, send, read } = await start(t);
  const [ada, bob, alerts] = [await read('ada'), await read('bob'), await read('ada', 'filter=tag=="alert"')];
  assert.deepEqual(ada.named('status'), [{ state: 'live', reason: '' }]);
  assert.deepEqual(await send('ada', 1), { status: 200, accepted: 1, subscribed: 1, sequence: 1 });
  const lines = [eventFor('bob', 2), eventFor('eve', 3), { ...eventFor('ada', 'four'), tag: 'alert' }];
  const reply = await postLines(url('publish'), lines);
  assert.deepEqual(reply, { status: 200, accepted: 3, subscribed: 2, sequences: [1, 1, 2] });
  await post(url('publish?params.user=ada&tag=alert'), 'bytes', { 'content-type': 'application/octet-stream' });
  await Promise.all([ada.received('bytes'), alerts.received('bytes'), bob.received('data: 2')]);
  assert.deepEqual([ada.messages, bob.messages, alerts.messages], [['1', 'four', 'bytes'], ['2'], ['four', 'bytes']]);
});

test('with default options, a page misses nothing before it opens and while it reloads', async (t) => {
  const { url, send, read, leave } = await start(t);
  await send('ada', 'first');
  const page = await read('ada');
  assert.deepEqual(page.messages, ['"first"']);
  const after = await leave(page);
  const bodies = Array.from({ length: 1000 }, (_, index) => `${index}`.padEnd(200, '.'));
  await postLines(
    url('publish'),
    bodies.map((body) => eventFor('ada', body)),
  );
  const again = await read('ada', after);
  assert.deepEqual([again.messages, again.named('gap')], [bodies, []]);
});

type System = Awaited<ReturnType<typeof start>>;
const losses: [string, object, (system: System) => Promise<unknown>][] = [
  ['a restart', {}, ({ local }) => local.daemon.stop().then(() => local.run())],
  ['an eviction', { limits: { maxStreams: 1 } }, ({ send }) => send('bob', 1)],
  ['the linger time', { linger: '20ms' }, ({ service }) => until(() => service().streams === 0, 'the stream expires')],
  ['a full ring', { keep: { ring: 1 } }, ({ send }) => send('ada', 2)],
  ['an event that is not retained', { keep: 'none' }, async () => {}],
  ['an event without linger', { linger: '0s' }, async () => {}],
];
for (const [name, options, lose] of losses) {
  test(`a resuming page gets a gap after ${name}`, async (t) => {
    const system = await start(t, options, { http: { address: '127.0.0.1:0', linger: '0s' } });
    const after = await system.leave(await system.read('ada'));
    assert.equal((await system.send('ada', 1)).accepted, 1);
    await lose(system);
    assert.equal((await system.read('ada', after)).named('gap').length, 1);
  });
}

test('an SDK subscription that has had no event gets one gap after a restart', async (t) => {
  const { local, send, client } = await start(t, {}, { listen: [`tcp://127.0.0.1:${await freePort()}`] });
  const seen: string[] = [];
  const subscription = (await client()).subscribe(
    1,
    { params: { user: 'ada' } },
    (event) => void seen.push(event.text()),
  );
  subscription.on('gap', () => seen.push('gap'));
  await until(() => subscription.state === 'live', 'the stream is live');
  await local.daemon.stop();
  await local.run();
  await until(() => seen.length > 0, 'the gap is reported');
  await send('ada', 1);
  await until(() => seen.includes('1'), 'the event arrives');
  assert.deepEqual(seen, ['gap', '1']);
});

test('the timeout of a value says that nothing has been posted', async (t) => {
  const { url } = await start(t, { keep: 'last' });
  const response = await fetch(url('value?params.user=ada&timeout=300ms'));
  assert.match(`${response.status} ${await response.text()}`, /^504 .*nothing has been posted/);
});

test('a last value is served, recorded, and stale after staleAfter', async (t) => {
  const { local, url, send, read } = await start(t, { keep: 'last', record: 3, staleAfter: '50ms' });
  const waiting = fetch(url('value?params.user=ada'));
  await until(() => local.dispatcher.registry.streamCount === 1, 'the call waits');
  await send('ada', 1);
  assert.equal(await (await waiting).text(), '1');
  await send('ada', 2);
  const page = await (await read('ada')).received('no response for');
  await send('ada', 3);
  await page.received('data: 3');
  assert.deepEqual(page.messages, ['2', '3']);
  assert.match(page.text, /"stale".*"live"/s);
  await until(() => local.dispatcher.queues.find(3)!.depth === 3, 'the events are recorded');
});

test('an event ID tells a new stream whether the page holds a last value', async (t) => {
  const resume = async (user: string, id: string) => {
    const { url } = await start(t, { keep: 'last' });
    const page = await EventReader.open(t, url(`stream?params.user=${user}&lastEventId=${id}`));
    await page.received('snapshot');
    return { id: idOf(page), states: page.named('status').map(({ state }) => state) };
  };
  const idOf = (page: EventReader) => [...page.text.matchAll(/^id: (.+)$/gm)].at(-1)![1]!;
  const { send, read } = await start(t, { keep: 'last' });
  const [holder, other] = [await read('ada'), await read('bob')];
  await send('ada', 1);
  await holder.received('data: 1');
  await other.received('snapshot');
  let ids = [idOf(holder), idOf(other)];
  for (let restarts = 0; restarts < 2; restarts++) {
    const pages = [await resume('ada', ids[0]!), await resume('bob', ids[1]!)];
    assert.deepEqual(
      pages.map(({ states }) => states),
      [['stale'], ['live']],
    );
    ids = pages.map(({ id }) => id);
  }
});

test('a schema gives params the same type in URLs, batches and the SDK', async (t) => {
  const { url, send, read, client } = await start(t, { params: schemaOf('integer'), delta: true });
  const page = await read('42');
  const seen: unknown[] = [];
  (await client()).subscribe(1, { params: { user: 42 } }, (message) => void seen.push(message.json()));
  const bodies = [1, 2, 3].map((n) => ({ n, text: 'long '.repeat(500) }));
  await send('42', bodies[0]);
  await until(() => seen.length === 1, 'the SDK has subscribed');
  await postLines(url('publish'), [eventFor(42, bodies[1]), eventFor(42, bodies[2])]);
  await until(() => seen.length === 3 && page.messages.length === 3, 'all events arrive');
  assert.deepEqual([seen, page.named('message')], [bodies, bodies]);
  assert.equal((await postLines(url('publish'), [eventFor('42', 1)])).error?.code, 'PARAMS_INVALID');
});

test('a line cannot name another stream than its URL', async (t) => {
  const { url, read, service } = await start(t);
  const ada = await read('ada');
  for (const query of ['params.user=ada', `params=${encodeURIComponent('{"user":"ada"}')}`]) {
    for (const params of [{ user: 'bob' }, {}, { topic: 'news' }, { user: 'ada', topic: 'news' }]) {
      const { status, error } = await postLines(url(`publish?${query}`), [{ body: 0 }, { params, body: 0 }]);
      assert.equal(status, 400);
      assert.match(JSON.stringify(error), /PARAMS_INVALID.*line 2: the params differ from those of the URL/);
    }
  }
  assert.equal(service().streams, 1);
  await postLines(url('publish?params.user=ada'), [{ body: 1 }, eventFor('ada', 2)]);
  await ada.received('data: 2');
  assert.deepEqual(ada.messages, ['1', '2']);
});

test('a post to "null" is refused only if that can be a string or null', async (t) => {
  const params = { properties: { user: { type: ['string', 'null'] }, name: { type: 'string' } } };
  const { url } = await start(t, { params });
  assert.equal((await post(url('publish?params.user=null'), '1')).status, 400);
  assert.equal((await post(url('publish?params.name=null'), '1')).status, 200);
  assert.equal((await post(url('publish?params={"user":null}'), '1')).status, 200);
});

test('a reload that removes the schema is refused', async (t) => {
  const { reload, send } = await start(t, { params: schemaOf('integer') });
  await assert.rejects(reload({ params: undefined }), /a pushed service needs a params schema/);
  assert.equal((await send('ada', 1)).status, 400);
});

test('an invalid post delivers nothing, and names the cause', async (t) => {
  const { url, service } = await start(t, { limits: { maxParams: 100 } }, { session: { maxMessage: '128KiB' } });
  const to = url('publish');
  const second = (line: string) => post(to, `\ufeff{"body":1}\r\n${line}`, { 'content-type': 'application/x-ndjson' });
  const cases = [
    [post(to, '{'), /^400 .*JSON/],
    [post(to, ''), /^400 the body is empty/],
    [post(to, `"${'x'.repeat(140_000)}"`), /^413 .*session.maxMessage/],
    [post(`${to}?user=ada`, '1'), /^400 unknown option user/],
    [post(to, '1', { 'idempotency-key': 'a' }), /^400 only queues deduplicate/],
    [post(url('publish', '2'), '1'), /^400 .*"push": true/],
    [post(url('publish', '3'), '1'), /^400 .*\/queues\/3/],
    [post(url('publish', 'other'), '1'), /^404/],
    [second('{"param":{},"body":1}'), /^400 line 2: unknown field "param"/],
    [second('{"params":{}}'), /^400 line 2: "body" is missing/],
    [second('{"key":1,"body":1}'), /^400 line 2: .*key/],
    [second('{"params":1234567890.123456789,"body":1}'), /^400 line 2: /],
    [second(`{"params":"${'x'.repeat(200)}","body":1}`), /^413 line 2: params/],
    [post(to, '1', { 'content-type': 'text/plain' }), /^415/],
    [post(to, 'a=1', { 'content-type': 'application/x-www-form-urlencoded' }), /^415/],
    [post(to, '1', { origin: 'https://other.example' }), /^403/],
  ] as const;
  for (const [reply, expected] of cases)
    assert.match(`${(await reply).status} ${(await reply).error?.message}`, expected);
  assert.equal(service().streams, 0);
});

test('a post needs the permission provide, within the restrictions of the role', async (t) => {
  const roles = { page: { subscribe: [1] }, backend: { provide: [1], restrict: { 1: 'params.user == "ada"' } } };
  const token = 'the-token-of-the-backend';
  const tokens = [{ name: 'shop', role: 'backend', sha256: createHash('sha256').update(token).digest('hex') }];
  const { local, url, service } = await start(t, {}, { access: { roles, tokens, anonymous: 'page' } });
  const headers = { authorization: `Bearer ${token}` };
  const { status, error } = await post(url('publish?params.user=ada'), '1');
  assert.match(`${status} ${error?.message}`, /^403 .* lacks the permission "provide" for inbox/);
  assert.equal((await post(url('publish?params.user=ada'), '1', { authorization: 'Bearer wrong' })).status, 401);
  assert.equal((await post(url('publish?params.user=bob'), '1', headers)).status, 403);
  assert.equal((await postLines(url('publish'), [eventFor('ada', 1), eventFor('bob', 1)], headers)).status, 403);
  assert.equal(service().streams, 0);
  assert.equal((await post(url('publish?params.user=ada'), '1', headers)).status, 200);
  const describes = async (init: RequestInit) =>
    (await (await fetch(`${local.dispatcher.httpAddress}/openapi.json`, init)).text()).includes('/inbox/publish');
  assert.deepEqual([await describes({ headers }), await describes({})], [true, false]);
});

test('posts evict only streams without subscribers at maxStreams', async (t) => {
  const { url, read, service } = await start(t, { limits: { maxStreams: 2 } });
  const ada = await read('ada');
  const many = Array.from({ length: 100 }, (_, user) => eventFor(`${user}`, 0));
  assert.equal((await postLines(url('publish'), many)).accepted, 100);
  assert.equal(service().streams, 2);
  await read('bob');
  const { status, accepted, sequences } = await postLines(url('publish'), [eventFor('eve', 1), eventFor('ada', 2)]);
  assert.deepEqual([status, accepted, sequences], [429, 1, [null, 1]]);
  assert.deepEqual((await ada.received('data: 2')).named('gap'), []);
});

test('streams without subscribers take at most a quarter of the memory limit, and the newest stay', async (t) => {
  const { local, url, read } = await start(t);
  const { memory } = local.dispatcher.core;
  // The budget would measure the whole test process.
  memory.close();
  memory.limit = 4_000_000;
  const ada = await read('ada');
  const many = Array.from({ length: 300 }, (_, user) => eventFor(`${user}`, 'x'.repeat(10_000)));
  assert.equal((await postLines(url('publish'), [...many, eventFor('ada', 1)])).accepted, 301);
  assert.ok(memory.retained.bytes > 500_000 && memory.retained.bytes < 1_000_000, `${memory.retained.bytes}`);
  assert.deepEqual([(await read('0')).messages.length, (await read('299')).messages.length], [0, 1]);
  assert.deepEqual((await ada.received('data: 1')).named('gap'), []);
});

test('a long ring without subscribers is shortened before a stream is closed, and pins no request body', async (t) => {
  const { local, url, read } = await start(t);
  const { memory } = local.dispatcher.core;
  memory.close();
  memory.limit = 4_000_000;
  const flood = Array.from({ length: 300 }, () => eventFor('busy', 'x'.repeat(10_000)));
  await postLines(url('publish'), [eventFor('ada', 1), eventFor('ada', 2), ...flood]);
  assert.ok(memory.retained.bytes > 900_000 && memory.retained.bytes < 1_000_000, `${memory.retained.bytes}`);
  assert.equal((await read('ada')).messages.length, 2);
  assert.deepEqual([(await read('ada')).named('gap').length, (await read('busy')).named('gap').length], [0, 1]);
  assert.equal((await fetch(url('value?params.user=busy'))).status, 200);
  for (const { history } of local.dispatcher.registry.allStreams())
    history!.visit(0, (message) => assert.equal(message.buffer.byteLength, message.length));
});

test('abandoned streams that fill their share leave room for the events of a reloading page', async (t) => {
  const { local, url, read } = await start(t);
  const { memory } = local.dispatcher.core;
  memory.close();
  memory.limit = 4_000_000;
  const abandoned = Array.from({ length: 300 }, (_, user) => eventFor(`${user}`, 'x'.repeat(10_000)));
  const recent = Array.from({ length: 10 }, () => eventFor('ada', 'x'.repeat(10_000)));
  await postLines(url('publish'), [...abandoned, ...recent]);
  assert.equal((await read('ada')).messages.length, 10);
});

test('posts are refused while a blocking subscriber is far behind, which loses nothing', async (t) => {
  const { send, client } = await start(t, { keep: 'none', overflow: ['block'] });
  const subscription = (await client()).subscribe(1, { params: { user: 'ada' } });
  await until(() => subscription.state === 'live', 'the stream is live');
  let unread = 0;
  while ((await send('ada', 'x'.repeat(900_000))).status !== 429) assert.ok(++unread < 100);
  for await (const _ of subscription) if (--unread === 0) break;
  assert.equal((await send('ada', 1)).status, 200);
});

test('a reload adds and removes push under a subscriber', async (t) => {
  const { local, send, read, reload } = await start(t, { push: false });
  const provider = await publisher.connect(local.address, quiet);
  t.after(() => provider.close());
  let runs = 0;
  provider.provide(1, (subscription) => void subscription.respond(`run ${++runs}`));
  const page = await (await read('ada')).received('run 1');
  assert.equal((await reload({})).moved, 1);
  await send('ada', 1);
  assert.equal((await page.received('data: 1')).named('gap').length, 1);
  await reload({ keep: 'last' });
  await send('ada', 2);
  assert.equal((await reload({ push: false })).moved, 1);
  assert.equal((await send('ada', 3)).status, 400);
  assert.deepEqual((await page.received('run 2')).messages, ['run 1', '1', '2', 'run 2']);
  assert.deepEqual(
    page.named('status').map(({ state }) => state),
    ['live', 'stale', 'live', 'stale', 'live'],
  );
});

test('a reload that removes push warns if no provider offers the code', async (t) => {
  const { read, reload } = await start(t);
  await read('ada');
  const { moved, effects } = await reload({ push: false });
  assert.equal(moved, 0);
  assert.match(JSON.stringify(effects), /1 stream is stale until a provider serves the code/);
});

test('a reload ends the streams that posts can no longer reach', async (t) => {
  const { send, read, reload } = await start(t);
  const page = await read('42');
  await reload({ params: schemaOf('string') });
  assert.equal((await send('42', 1)).subscribed, 1);
  await reload({ params: schemaOf('integer') });
  assert.match((await page.closed()).text, /"PARAMS_INVALID".*"retryable":true/);
});

test('a pushed service cannot keep a table or have providers', async (t) => {
  await assert.rejects(start(t, { keep: { lastPerKey: 5 } }), /"source" or with provideTable/);
  await assert.rejects(start(t, {}, { defaults: { keep: 'lastPerKey' } }), /provideTable/);
  await assert.rejects(start(t, { providers: 'dynamic' }), /remove "providers" or "push"/);
});
