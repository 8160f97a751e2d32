import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CERTIFICATE, SSE } from '../../../support/event-reader.js';
import { until } from '../../../support/wait.js';
import { failure, Site } from './site.js';

const ring = { code: 1, name: 'ticker', keep: { ring: 3 } };
const numbers = (first: number, last: number) => Array.from({ length: last - first + 1 }, (_, n) => `${first + n}`);

test('Server-Sent Events carry bodies, status, gaps, removals and the end, with headers against buffering', async (t) => {
  const site = await Site.start(t, [ring]);
  const reader = await site.open('/services/ticker/stream');
  const source = await site.source();
  source.respond({ price: 1 });
  source.respond('one\n\nevent: end\rtwo\r\n three');
  source.respond();
  source.respond(undefined, { key: 'a', removed: true });
  source.stale('rate limited');
  source.gap();
  source.end();
  await reader.closed();
  assert.deepEqual(
    reader.events.map(({ name }) => name),
    ['status', 'snapshot', 'message', 'message', 'message', 'removed', 'status', 'gap', 'status', 'end'],
  );
  assert.deepEqual(reader.messages, ['{"price":1}', 'one\n\nevent: end\ntwo\n three', '']);
  assert.deepEqual(reader.named('removed'), [{ key: 'a' }]);
  assert.deepEqual(reader.named('status')[1], { state: 'stale', reason: 'rate limited' });
  assert.deepEqual(reader.named('status')[2], { state: 'ended', reason: reader.named('end')[0]!.message });
  assert.equal(reader.named('end')[0]!.code, 'COMPLETED');
  const { headers } = reader.response;
  assert.deepEqual([headers['x-accel-buffering'], headers['cache-control']], ['no', 'no-store, no-transform']);
  // Status 204 stops an EventSource from requesting a completed stream again and again.
  assert.equal((await site.get('/services/1/stream', { ...SSE, 'last-event-id': reader.lastId })).status, 204);
  assert.equal(site.upstream.length, 1);
});

test('NDJSON and output=json show metadata and binary bodies, and NDJSON resumes by its ids', async (t) => {
  const site = await Site.start(t, [ring]);
  const [lines, events] = [
    await site.open('/services/1/stream', {}),
    await site.open('/services/1/stream?output=json'),
  ];
  const source = await site.source();
  source.respond({ id: 2n ** 60n }, { key: 'a', attrs: { n: 1 } });
  source.respond(Uint8Array.of(0xff), { tag: 'last' });
  await Promise.all([lines.received('last'), events.received('last')]);
  assert.equal(lines.response.headers['content-type'], 'application/x-ndjson');
  assert.match(lines.text, /"key":"a","attrs":\{"n":1\},"body":\{"id":1152921504606846976\}/);
  const messages = lines.lines.filter(({ event }) => event === undefined);
  assert.deepEqual(messages[1]!.body, { base64: '/w==' });
  assert.deepEqual(
    events.named('message'),
    messages.map(({ id: _, ...message }) => message),
  );
  const resumed = await (await site.open(`/services/1/stream?after=${messages[0]!.id}`, {})).received('"snapshot","');
  assert.deepEqual(
    resumed.lines.map(({ event, sequence }) => event ?? sequence),
    ['status', 2, 'snapshot'],
  );
});

test('params are typed by the schema, and share a stream with an SDK', async (t) => {
  const properties = {
    symbol: { type: 'string' },
    depth: { type: 'integer', default: 10 },
    level: { enum: [1, 'max'] },
    ids: { type: 'array', items: { type: 'integer' } },
  };
  const site = await Site.start(t, [{ code: 1, params: { properties } }, { code: 2 }]);
  const client = await site.client();
  await client.subscribe(1, { params: { symbol: '7', level: 1, ids: [5] } }).accepted();
  await client.subscribe(2, { params: { b: '1', a: 'é/' } }).accepted();
  for (const path of [
    '1/stream?params.symbol=7&params.level=1&params.ids=5',
    '1/stream?params.depth=10&params.ids=[5]&params.level=1&params.symbol=7',
    '2/stream?params.a=%C3%A9/&params.b=1',
    `2/stream?params=${encodeURIComponent('{ "b": "1", "a": "é/" }')}`,
    '1/stream?params.ids=1&params.ids=9007199254740993&params.level=max',
  ]) {
    await (await site.open(`/services/${path}`)).received('live');
  }
  assert.deepEqual(
    site.upstream.slice(2).map(({ params }) => params),
    [{ depth: 10, ids: [1, 9007199254740993n], level: 'max' }],
  );
  assert.match((await site.get('/services/1/stream?params.depth=deep')).text, /params\.depth must be of type integer/);
});

test('an invalid request is refused before the first byte', async (t) => {
  const more = [
    { code: 2, overflow: ['block'] },
    { code: '3-4', name: 'range' },
    { code: 5, limits: { maxParams: 8 } },
  ];
  const site = await Site.start(t, [ring, ...more, { code: 20 }, { code: 21, kind: 'queue', storage: 'memory' }]);
  site.provider.provide(20, (subscription) => void subscription.refuse());
  const cases = {
    '1/stream?access_token=secret': '400 OPTION_INVALID',
    '1/stream?start=kept&start=live': '400 OPTION_INVALID',
    '1/stream?overflow=block': '400 OPTION_INVALID',
    '1/stream?after=7': '400 OPTION_INVALID',
    '1/stream?rate=fast': '400 OPTION_INVALID',
    '1/stream?filter=tag%3E1': '400 FILTER_INVALID',
    '1/stream?params=%7B': '400 PARAMS_INVALID',
    '1/stream?params=1&params.a=1': '400 PARAMS_INVALID',
    '1/stream?params.a=1&params.a=2': '400 PARAMS_INVALID',
    '2/stream': '400 OVERFLOW_NOT_ALLOWED',
    '21/stream': '400 OPTION_INVALID',
    '%E0/stream': '400 OPTION_INVALID',
    '0/stream': '404 UNKNOWN_SERVICE',
    '4294967297/stream': '404 UNKNOWN_SERVICE',
    '99/stream': '404 UNKNOWN_SERVICE',
    'range/stream': '404 UNKNOWN_SERVICE',
    '5/stream?params.symbol=long': '413 LIMIT_EXCEEDED',
    '1/request': '405 OPTION_INVALID',
  };
  for (const [path, expected] of Object.entries(cases)) {
    assert.equal(failure(await site.get(`/services/${path}`, SSE)), expected, path);
  }
  assert.match((await site.get('/services/20/stream')).text, /"code":"REFUSED"/);
  await until(() => site.sessions.length === 0, 'no session is left');
  assert.equal(site.upstream.length, 0);
});

test('Last-Event-ID and after resume without loss, the header wins, and the provider is asked once', async (t) => {
  const site = await Site.start(t, [ring]);
  const first = await (await site.open('/services/1/stream?start=live')).received('snapshot');
  const source = await site.source();
  await site.cut(first);
  for (const number of [1, 2]) source.respond(number);
  await site.arrived(1, 2);
  const second = await (await site.open(`/services/1/stream?start=live&after=${first.lastId}`)).received('snapshot');
  await site.cut(second);
  source.respond(3);
  const third = await site.open(`/services/1/stream?after=${first.lastId}`, { ...SSE, 'last-event-id': second.lastId });
  await third.received('data: 3');
  assert.deepEqual([second.messages, third.messages, third.named('gap')], [['1', '2'], ['3'], []]);

  await site.cut(third);
  for (let number = 4; number <= 8; number++) source.respond(number);
  await site.arrived(1, 8);
  const late = await (await site.open(`/services/1/stream?after=${third.lastId}`)).received('snapshot');
  assert.deepEqual(late.messages, numbers(6, 8));
  assert.deepEqual(late.named('gap'), [{ count: 2, first: 4, last: 5, reason: 'history' }]);
  assert.equal(site.upstream.length, 1);
});

test('lastEventId resumes a stream and overrides after, and the parameters of client libraries are ignored', async (t) => {
  const site = await Site.start(t, [ring]);
  const reader = await site.open('/services/1/stream?lastEventId=&padding=true', {});
  const source = await site.source();
  for (const number of [1, 2, 3]) source.respond(number);
  await reader.received('"body":3');
  const [first, second] = reader.lines.filter(({ event }) => event === undefined).map(({ id }) => id);
  const path = `/services/1/stream?after=${first}&lastEventId=${second}`;
  assert.deepEqual((await (await site.open(path)).received('snapshot')).messages, ['3']);
  const byHeader = await site.open(path, { ...SSE, 'last-event-id': `${first}` });
  assert.deepEqual((await byHeader.received('snapshot')).messages, ['2', '3']);
  assert.equal((await site.get('/services/1/stream?lastEventId=end', SSE)).status, 204);
  assert.equal((await site.get('/services/1/value?_=1&org.htmx.cache-buster=true')).text, '3');
  assert.equal(failure(await site.get('/services/1/value?lastEventId=end')), '400 OPTION_INVALID');
});

test('a filtered stream reports exactly the matching responses that it missed', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const path = `/services/1/stream?filter=${encodeURIComponent('key == "a"')}`;
  const first = await site.open(path);
  const source = await site.source();
  const respond = (...keys: string[]) => keys.map((key) => source.respond(key, { key }));
  respond('b', 'a');
  await site.cut(await first.received('data: a'));
  respond('b', 'b');
  await site.arrived(1, 4);
  const second = await (await site.open(`${path}&after=${first.lastId}`)).received('snapshot');
  await site.cut(second);
  respond('a', 'b', 'a');
  await site.arrived(1, 7);
  const third = await (await site.open(`${path}&after=${second.lastId}`)).received('gap');
  assert.deepEqual([second.named('gap'), third.named('gap').map(({ count }) => count)], [[], [2]]);

  // A second tab that starts from the ID of an open stream must not take over its subscription.
  const tab = await (await site.open(`${path}&after=${third.lastId}`)).received('snapshot');
  respond('a');
  await Promise.all([third.received('data: a'), tab.received('data: a')]);
});

test('a stream lingers for http.linger even if an SDK leaves last, and a new epoch is a gap', async (t) => {
  const site = await Site.start(t, [ring]);
  const subscription = (await site.client()).subscribe(1);
  const reader = await site.open('/services/1/stream');
  const source = await site.source();
  source.respond(1);
  await site.cut(await reader.received('data: 1'));
  await subscription.close();
  await until(() => site.local.dispatcher.registry.service(1)!.subscribers === 0, 'all subscribers have left');
  assert.equal((await site.get('/services/1/value')).text, '1');

  const http = { address: '127.0.0.1:0', linger: '50ms' };
  site.local.write({ listen: ['tcp://127.0.0.1:0'], http, drain: '1s', services: [ring] });
  assert.deepEqual((await site.local.daemon.reloadOrThrow()).diff.live, ['http.linger']);
  const other = await site.open('/services/1/stream?params=1');
  (await site.source(1)).respond(1);
  await site.cut(await other.received('data: 1'));
  await until(() => site.upstream[1]!.over, 'the provider is told to stop');
  const again = await (await site.open(`/services/1/stream?params=1&after=${other.lastId}`)).received('snapshot');
  assert.deepEqual(again.named('gap'), [{ count: 0, first: 0, last: 0, reason: 'history' }]);
});

test('a reader with a short linger time does not shorten that of a reader who left earlier', async (t) => {
  const lingering = (linger: string) => ({ http: { address: '127.0.0.1:0', linger } });
  const site = await Site.start(t, [ring], lingering('1h'));
  const first = await site.open('/services/1/stream');
  (await site.source()).respond(1);
  await site.cut(await first.received('data: 1'));
  site.local.write({ listen: ['tcp://127.0.0.1:0'], ...lingering('50ms'), drain: '1s', services: [ring] });
  await site.local.daemon.reloadOrThrow();
  await site.cut(await (await site.open('/services/1/stream')).received('data: 1'));
  // This stream is left later, so its end shows that the short time has passed.
  const other = await site.open('/services/1/stream?params=1');
  (await site.source(1)).respond(1);
  await site.cut(await other.received('data: 1'));
  await until(() => site.upstream[1]!.over, 'the provider is told to stop');
  assert.equal(site.upstream[0]!.over, false);
});

test('every event ID resumes exactly, inside a snapshot and with a filter, also over TLS', async (t) => {
  const tls = { certificateFile: CERTIFICATE, keyFile: CERTIFICATE.replace('.pem', '.key') };
  const http = { address: '127.0.0.1:0', basePath: '/bus', tls };
  const site = await Site.start(t, [{ code: 1, keep: { ring: 1000 } }], { http });
  const path = '/services/1/stream?filter=body.n%252==0';
  await (await site.client()).subscribe(1, {}, () => {}).accepted();
  const source = await site.source();
  const respond = (from: number, to: number) => {
    for (let n = from; n <= to; n++) source.respond({ n, pad: 'x'.repeat(2000) });
  };
  respond(1, 400);
  await site.arrived(1, 400);
  const first = await (await site.open(path, {})).received('"event":"snapshot"');
  respond(401, 800);
  const messagesOf = async (reader: typeof first) => {
    await reader.received(`"n":800,"pad":"${'x'.repeat(2000)}"}}\n`);
    return reader.lines.filter(({ event }) => event === undefined || event === 'gap');
  };
  const all = await messagesOf(first);
  assert.equal(all.length, 400);
  for (const index of [0, 150, 199, 200, 333]) {
    const rest = await messagesOf(await site.open(`${path}&after=${all[index]!.id}`, {}));
    assert.deepEqual(
      rest.map(({ sequence }) => sequence),
      all.slice(index + 1).map(({ sequence }) => sequence),
    );
  }
});

test('a stream without a provider says what it waits for, and stays alive', async (t) => {
  const site = await Site.start(t, [{ code: 20 }]);
  await site.limit({ keepAliveMs: 20 });
  const [events, lines] = await Promise.all([site.open('/services/20/stream'), site.open('/services/20/stream', {})]);
  await events.received('{"state":"pending","reason":"no provider for service 20"}');
  await Promise.all([events.received('\n:\n'), lines.received('\n ')]);
  site.provider.provide(20, (subscription) => void subscription.respond('here'));
  await Promise.all([events.received('data: here'), lines.received('"here"}\n')]);
  assert.equal(lines.lines.at(-1)!.body, 'here');
});

test('clients with different params, filters and formats never receive each other’s events', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const readers = [];
  for (const query of ['params=0', 'params=0', 'params=1', 'params=0&filter=body.n%252==0']) {
    readers.push(await (await site.open(`/services/1/stream?${query}`)).received('snapshot'));
  }
  // More than one receive window, so that credit must be returned.
  for (let n = 0; n <= 4000; n++) {
    for (const [stream, source] of site.upstream.entries()) source.respond({ stream, n, pad: 'x'.repeat(100) });
  }
  const seen = [];
  for (const reader of readers) {
    const messages = (await reader.received('"n":4000')).named('message');
    seen.push([messages.length, ...new Set(messages.map(({ stream }) => stream))]);
  }
  assert.deepEqual(seen.map(String), ['4001,0', '4001,0', '4001,1', '2001,0']);
});

test('a reader that stops holds back neither the provider nor memory, and is told of the gap', async (t) => {
  const site = await Site.start(t, [{ code: 1, overflow: ['block', 'dropOldest'] }], { session: { outbox: '256KiB' } });
  const slow = await (await site.open('/services/1/stream')).received('snapshot');
  slow.response.pause();
  await site.limit({ takeMs: 100 });
  (await (await site.open('/services/1/stream')).received('snapshot')).response.pause();
  const source = await site.source();
  const [first] = site.sessions;
  const { outboxes } = site.local.dispatcher.core.memory;
  await until(
    async () => {
      for (let count = 0; count < 4; count++) if (!source.respond('x'.repeat(32_768))) await source.drained();
      // Events that only wait for the next flush are unsent too, but are not charged to the memory budget.
      const isCharged = first!.session.link.unsent! > 0 && outboxes.bytes > first!.waitingBytes;
      return site.sessions.length === 1 && isCharged && first!.lost > 0;
    },
    'one reader is disconnected, and the backlog of the other counts as memory',
    60_000,
  );
  assert.ok(first!.session.link.unsent! < 1024 * 1024);
  slow.response.resume();
  await slow.received('"reason":"overflow"');
  await site.cut(slow);
  assert.equal(outboxes.bytes, 0);
});

test('a stream does not announce Connection: close at the limit on keep-alive connections', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  await site.limit({ keepAliveConnections: 0 });
  const headers = { ...SSE, connection: 'keep-alive' };
  assert.equal((await site.get('/healthz', headers)).headers.connection, 'close');
  assert.equal((await site.open('/services/1/stream', headers)).response.headers.connection, 'keep-alive');
});

test('streams and waiting calls count as sessions, and leave the request limit to short requests', async (t) => {
  const site = await Site.start(t, [{ code: 1 }], { session: { maxSessions: 9 } });
  await site.limit({ connections: 2, sockets: 4 });
  const values = [];
  for (let count = 1; count <= 4; count++) {
    await site.open('/services/1/stream');
    values.push(site.get('/services/1/value?timeout=1m'));
    await until(() => site.sessions.filter(({ requests }) => requests.size > 0).length === 2 * count, 'calls wait');
  }
  assert.equal((await site.get('/api/status')).status, 200);
  assert.equal(failure(await site.get('/services/1/stream')), '429 LIMIT_EXCEEDED');
  // An EventSource would give up for good after an error status.
  const page = await (await site.open('/services/1/stream')).closed();
  assert.deepEqual([page.response.statusCode, page.named('status')[0]!.code], [200, 'LIMIT_EXCEEDED']);
  assert.match(page.text, /^retry: /);
  (await site.source()).respond('now');
  for (const value of values) assert.equal((await value).text, 'now');
});

test('a kicked stream ends for good, and a shutdown delivers pending events and lets the client return', async (t) => {
  const site = await Site.start(t, [{ code: 1 }]);
  const kicked = await (await site.open('/services/1/stream')).received('snapshot');
  site.local.dispatcher.kick(site.sessions[0]!.id);
  await kicked.closed();
  assert.deepEqual([kicked.named('end')[0]!.code, kicked.lastId], ['KICKED', 'end']);

  const reader = await (await site.open('/services/1/stream')).received('snapshot');
  (await site.source()).respond('last');
  await site.arrived(1, 1);
  assert.equal((await site.local.daemon.stop()).undeliveredBytes, 0);
  await reader.closed();
  assert.deepEqual([reader.messages, reader.named('status').at(-1)!.code], [['last'], 'SHUTTING_DOWN']);
  assert.notEqual(reader.lastId, 'end');
  assert.ok(reader.response.complete);
  assert.ok(!site.local.logged.some(({ peer, level }) => peer === 'http' || Number(level) >= 50));
});

test('an answer whose beginning is missing has a gap before its error', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: 'last', cache: '1m', deadline: '1h', limits: { maxKept: 1024 } }]);
  (await site.client()).subscribe(1, {}, () => {});
  const source = await site.source();
  for (const row of ['a', 'b']) source.respond(row.repeat(1000));
  await site.arrived(1, 2);
  const late = await (await site.open('/services/1/stream')).received('event: snapshot');
  source.end();
  await late.closed();
  assert.deepEqual([late.named('gap').length, late.named('end')[0]?.code], [1, 'SESSION_LOST']);
});

for (const query of ['', '?filter=true']) {
  test(`stream${query} resumes a cached answer after its last event`, async (t) => {
    const site = await Site.start(t, [{ code: 1, cache: '1m', deadline: '1h' }]);
    const first = await site.open(`/services/1/stream${query}`);
    const source = await site.source();
    for (const text of numbers(1, 4)) source.respond(text);
    source.end();
    await first.closed();
    const [, id] = /^id: ([\w-]+\.2\b.*)$/m.exec(first.text)!;
    const resumed = await site.open(`/services/1/stream${query}`, { ...SSE, 'last-event-id': id! });
    await resumed.closed();
    assert.deepEqual(
      [resumed.messages, resumed.named('gap'), resumed.named('end')[0]?.code],
      [numbers(3, 4), [], 'COMPLETED'],
    );
  });
}

test('with return=latest, the IDs advance during a resumed snapshot', async (t) => {
  const site = await Site.start(t, [{ code: 1, keep: 'lastPerKey' }]);
  await site.open('/services/1/stream');
  const source = await site.source();
  for (const key of numbers(1, 5)) source.respond(key, { key });
  await site.arrived(1, 5);
  let lastId: string | undefined;
  for (const first of [1, 2, 3]) {
    const headers = lastId === undefined ? SSE : { ...SSE, 'last-event-id': lastId };
    const reader = await site.open('/services/1/stream?return=latest', headers);
    await until(() => reader.named('snapshot').length > 0, 'the snapshot ends');
    assert.deepEqual(reader.messages, numbers(first, 5));
    // The connection breaks after the first row.
    lastId = /^id: (.*)$/m.exec(reader.text)![1];
    await site.cut(reader);
  }
});
