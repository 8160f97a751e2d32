import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber';
import { RawHttp, requestText } from '../../../support/raw-http.js';
import { traceOf } from '../../../support/traces.js';
import { until } from '../../../support/wait.js';
import { failure, Site } from './site.js';

const LINES = 'application/x-ndjson';
const services = [
  { code: 21, name: 'orders', kind: 'queue' },
  { code: 22, kind: 'queue', storage: 'memory', maxMessages: 2, maxMessage: '1KiB' },
];
const start = (t: TestContext) => Site.start(t, services, { dataDirectory: 'data' });

async function stored(site: Site, count: number): Promise<QueueMessage[]> {
  const messages: QueueMessage[] = [];
  (await site.client()).consume(21, { group: null, start: 'earliest' }, (message) => void messages.push(message));
  await until(() => messages.length >= count, `${count} messages are consumed`);
  return messages;
}

test('a publish stores the exact body with its key and tag, and returns the sequence', async (t) => {
  const site = await start(t);
  const json = await site.post(
    '/queues/orders?key=a&tag=new&ttl=1h',
    '\uFEFF{"price": 1.10}',
    'Application/JSON; charset=utf-8',
  );
  const bytes = await site.post('/queues/21', Uint8Array.of(0, 0xff), 'application/octet-stream');
  assert.deepEqual([json.status, json.text, bytes.text], [201, '{"sequence":1}\n', '{"sequence":2}\n']);
  const [first, second] = await stored(site, 2);
  assert.deepEqual([first!.text(), first!.key, first!.tag, first!.isJson], ['{"price": 1.10}', 'a', 'new', true]);
  assert.deepEqual([[...second!.body], second!.isJson], [[0, 0xff], false]);
  // Remembering each request as a publisher would displace the SDKs, whose resends could then be stored twice.
  assert.equal(site.local.dispatcher.queues.find(21)!.publishBuffer.publishers.size, 0);
});

test('a retry with the same id is stored once, also after a restart', async (t) => {
  const site = await start(t);
  const answers = [await site.post('/queues/orders?id=order-7', '1')];
  answers.push(await site.post('/queues/orders', '1', undefined, { 'idempotency-key': '"order-7"' }));
  await site.local.daemon.stop();
  await site.local.run();
  site.url = site.local.dispatcher.httpAddress!;
  answers.push(await site.post('/queues/orders', '1', undefined, { 'idempotency-key': 'order-7' }));
  for (let round = 0; round < 2; round++) answers.push(await site.post('/queues/orders?id=batch', '{}\n{}', LINES));
  assert.deepEqual(
    answers.map(({ text }) => String(Object.values(JSON.parse(text)))),
    ['1', '1', '1', '2,3', '2,3'],
  );
  assert.equal((await site.post('/queues/orders?id=a', '1', undefined, { 'idempotency-key': 'b' })).status, 400);
});

test('an ID that returns with other content is refused, also after a restart, but not from an SDK', async (t) => {
  const site = await start(t);
  const post = (body: string, query = '') =>
    site.post(`/queues/orders${query}`, body, undefined, { 'idempotency-key': 'k' });
  assert.equal(await site.provider.publish(21, 0, { id: 'sdk' }), 1);
  assert.equal((await post('1')).text, '{"sequence":2}\n');
  assert.equal(await site.provider.publish(21, 'other', { id: 'k' }), 2);
  for (let run = 0; run < 2; run++) {
    for (const refused of [await post('2'), await post('1', '?key=a'), await post('1', '?tag=a')]) {
      assert.equal(failure(refused), '422 REFUSED');
    }
    assert.equal((await post('1', '?ttl=1h&delay=1s')).text, '{"sequence":2}\n');
    assert.equal((await site.post('/queues/orders?id=sdk', '7')).text, '{"sequence":1}\n');
    const queue = site.local.dispatcher.queues.find(21)!;
    assert.deepEqual([queue.last, queue.messageIds.size], [2, 2]);
    await site.local.daemon.stop();
    await site.local.run();
    site.url = site.local.dispatcher.httpAddress!;
  }
});

for (const [whose, query, own] of [
  ['its own ID', '', { id: 'k' }],
  ["the request's ID", '?id=k', {}],
] as const) {
  test(`a line with ${whose} is a duplicate if only its trace context differs, also after a restart`, async (t) => {
    for (const [rest, indent] of [
      [undefined, 0],
      [{ user: 'é,"}' }, 1],
    ] as const) {
      const site = await start(t);
      const post = async (attrs: object | undefined, body: object = traceOf(1)) => {
        const line = JSON.stringify({ attrs, ...own, body }, null, indent).replace(/\n */g, ' ');
        const { status, text } = await site.post(`/queues/orders${query}`, `{"id":"first"}\n${line}\n`, LINES);
        return [status, JSON.parse(text).sequences[1]];
      };
      const retries = [
        { ...rest, ...traceOf(1) },
        { ...traceOf(2), ...rest, tracestate: 'a=1,b=2' },
        { ...rest },
        rest,
      ];
      for (let run = 0; run < 2; run++) {
        for (const attrs of retries) assert.deepEqual(await post(attrs), [201, 2]);
        assert.deepEqual(await post({ user: 'other', ...traceOf(1) }), [422, null]);
        assert.deepEqual(await post(retries[0], traceOf(2)), [422, null]);
        await site.local.daemon.stop();
        await site.local.run();
        site.url = site.local.dispatcher.httpAddress!;
      }
      assert.deepEqual({ ...(await stored(site, 2))[1]!.attrs }, retries[0]);
    }
  });
}

test('a forgotten ID can be used for other content', async (t) => {
  const site = await Site.start(t, [{ code: 21, kind: 'queue', storage: 'memory', deduplication: { maxIds: 1 } }]);
  const statuses = [];
  for (const [id, body] of ['a1', 'a2', 'b1', 'a2', 'a1']) {
    statuses.push((await site.post(`/queues/21?id=${id}`, body!)).status);
  }
  assert.deepEqual(statuses, [201, 422, 201, 201, 422]);
});

test('NDJSON with a reused ID stores nothing, and a line with its own ID is compared by itself', async (t) => {
  const site = await start(t);
  const post = async (query: string, ...lines: object[]) => {
    const body = lines.map((line) => JSON.stringify(line)).join('\n');
    const { status, text } = await site.post(`/queues/orders${query}`, body, LINES);
    return [status, ...JSON.parse(text).sequences];
  };
  const [one, two, three] = [{ body: 1 }, { body: 2 }, { body: 3 }];
  assert.deepEqual(await post('?id=k', one, two), [201, 1, 2]);
  assert.deepEqual(await post('?id=k', one, three), [422, null, null]);
  assert.deepEqual(await post('?id=k', one, two, three), [422, null, null, null]);
  assert.deepEqual(await post('?id=k', one), [422, null]);
  assert.deepEqual(await post('?id=k', one, two), [201, 1, 2]);
  // The duplicates arrive before the original is stored.
  const [same, other] = [
    { ...one, id: 'own' },
    { ...two, id: 'own' },
  ];
  assert.deepEqual(await post('', same, other, same), [422, 3, null, 3]);
  assert.deepEqual(await post('?id=new', other, three, same, three), [422, null, 4, 3, 5]);
});

test('NDJSON stores a message per line in order, and an invalid line stores nothing', async (t) => {
  const site = await start(t);
  const invalid = await site.post('/queues/orders', '{"body":1}\n{"bodie":2}\n', LINES);
  assert.match(invalid.text, /line 2: unknown field/);
  const small = await site.post(
    '/queues/orders?key=k',
    '\uFEFF{"body":{"n":1.0}}\r\n\r\n{"body":"text","key":"own"}',
    LINES,
  );
  assert.equal(small.text, '{"sequences":[1,2]}\n');
  assert.deepEqual(
    (await stored(site, 2)).map((message) => `${message.key} ${message.text()}`),
    ['k {"n":1.0}', 'own text'],
  );
  // The body is larger than the dispatcher's receive window.
  const large = await site.post('/queues/orders', `{"body":"${'x'.repeat(5000)}"}\n`.repeat(1000), LINES);
  assert.deepEqual(
    JSON.parse(large.text).sequences,
    Array.from({ length: 1000 }, (_, index) => index + 3),
  );
});

test('a delay and a TTL can exceed the range of a timer', async (t) => {
  const site = await start(t);
  assert.equal((await site.post('/queues/22?delay=30d&ttl=40d', '1')).status, 201);
});

test('a refused publish names its cause, and says which lines were stored', async (t) => {
  const site = await start(t);
  assert.equal(failure(await site.post('/queues/22', '{')), '400 BODY_INVALID');
  assert.equal(failure(await site.post('/queues/22', '')), '400 BODY_INVALID');
  assert.match((await site.post('/queues/22', Buffer.from('\uFEFF{}', 'utf16le'))).text, /not valid UTF-8/);
  assert.equal(failure(await site.post('/queues/22', '1', 'text/plain')), '415 OPTION_INVALID');
  assert.equal((await site.post('/queues/22', '1', undefined, { 'content-encoding': 'gzip' })).status, 415);
  assert.equal(failure(await site.post('/queues/22?delay=soon', '1')), '400 OPTION_INVALID');
  assert.equal(failure(await site.post('/queues/23', '1')), '404 UNKNOWN_SERVICE');
  assert.equal(failure(await site.post('/queues/22', JSON.stringify('x'.repeat(2000)))), '413 MESSAGE_TOO_LARGE');
  assert.equal(failure(await site.post('/queues/22', '{}\n'.repeat(10_001), LINES)), '413 MESSAGE_TOO_LARGE');
  const full = await site.post('/queues/22', '{}\n{}\n{}\n', LINES);
  assert.deepEqual([failure(full), full.headers.get('retry-after')], ['503 QUEUE_FULL', '1']);
  assert.deepEqual(JSON.parse(full.text).sequences, [1, 2, null]);
});

test('the bodies in progress are limited in total, and an abandoned body is released', async (t) => {
  const site = await start(t);
  await site.limit({ bodyBytes: 1000 });
  const { incoming } = site.local.dispatcher.core.memory;
  const partial = requestText('POST /queues/orders', {}, '1'.repeat(1000)).slice(0, -100);
  const slow = new RawHttp(t, Number(new URL(site.url).port), partial);
  await until(() => incoming.bytes === 900, 'the partial body counts against the memory budget');
  assert.equal(failure(await site.post('/queues/orders', '1'.repeat(200))), '429 LIMIT_EXCEEDED');
  slow.socket.destroy();
  await until(() => incoming.bytes === 0 && site.sessions.length === 0, 'the body is released');
  assert.equal((await site.post('/queues/orders', '1'.repeat(200))).text, '{"sequence":1}\n');
});
