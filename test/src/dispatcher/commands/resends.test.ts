import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ADDRESS, CODE, linkOf, resultOf, SERVICE, Shop, send, texts } from './shop.js';

async function open(options: object = {}, more: object = {}) {
  const shop = await Shop.open(options, more);
  return { shop, provider: await shop.worker(), client: await shop.client() };
}

for (const offline of [0, 3000]) {
  test(`commands that ran, waited or were lost on the way run once after ${offline} ms without a connection`, async () => {
    const { shop, client } = await open({ concurrency: 1 });
    const results = [send(client, { params: 1 }), send(client, { params: 2 })];
    await shop.settle();
    results.push(send(client, { params: 3 }));
    await shop.interrupt(client, offline);
    await shop.interrupt(client);
    await shop.advance(5000);
    assert.deepEqual(
      [texts(...results), shop.started],
      [
        ['order 1', 'order 2', 'order 3'],
        [1, 2, 3],
      ],
    );
  });
}

test('a resend whose outcome has been evicted is unknown, while a later one that never arrived runs', async () => {
  const { shop, client } = await open();
  const first = send(client);
  linkOf(client).peer!.dropping = true;
  await shop.advance(1000);
  shop.dispatcher.core.memory.cache.evict(Number.POSITIVE_INFINITY);
  const second = send(client);
  await shop.interrupt(client);
  await shop.advance(2000);
  assert.deepEqual(texts(first, second), ['OUTCOME_UNKNOWN', 'order 2']);
});

test('repeated keys do not make the waiting commands of a lost session unknown', async () => {
  const { shop, client } = await open({ concurrency: 1 });
  const results = ['a', 'b', 'c', 'a', 'c'].map((execution) => send(client, { execution }));
  await shop.settle();
  await shop.interrupt(client, 1500);
  await shop.advance(5000);
  assert.deepEqual(texts(...results), ['order 1', 'order 2', 'order 3', 'order 1', 'order 3']);
});

for (const [repeats, after] of [
  ['joined a run', 0],
  ['got a kept outcome', 1100],
] as const) {
  test(`any number of resends that have ${repeats} are unknown after its eviction`, async () => {
    const { shop, client } = await open();
    send(await shop.client(), { execution: 'a' });
    await shop.advance(after);
    linkOf(client).peer!.dropping = true;
    const results = Array.from({ length: 100 }, () => send(client, { execution: 'a' }));
    await shop.advance(1100);
    shop.dispatcher.core.memory.cache.evict(Number.POSITIVE_INFINITY);
    await shop.interrupt(client);
    assert.deepEqual([new Set(texts(...results)), shop.runs.length], [new Set(['OUTCOME_UNKNOWN']), 1]);
  });
}

test('a crash of the dispatcher makes a sent command unknown, but not one that was made offline', async () => {
  const { shop, client } = await open();
  const sent = send(client);
  await shop.settle();
  await shop.kill(ADDRESS);
  const [offline, impatient] = [send(client), send(client, { timeoutMs: 100 })];
  await shop.advance(100);
  await shop.start(ADDRESS, [SERVICE]);
  await shop.advance(5000);
  assert.deepEqual(
    [texts(sent, offline, impatient), shop.runs.length],
    [['OUTCOME_UNKNOWN', 'order 2', 'TIMEOUT retryable'], 2],
  );
});

test('a graceful restart answers running commands, and the next dispatcher gets the others in order', async () => {
  const { shop, client } = await open({ concurrency: 1 });
  const results = [send(client, { params: 1 }), send(client, { params: 2 })];
  await shop.settle();
  const stopped = shop.dispatcher.stop();
  results.push(send(client, { params: 3 }));
  await shop.advance(990);
  linkOf(client).pause();
  results.push(send(client, { params: 4 }));
  const link = linkOf(client);
  await shop.advance(6000);
  await stopped;
  link.resume();
  await shop.start(ADDRESS, [SERVICE]);
  await shop.advance(10_000);
  assert.deepEqual(
    [texts(...results), shop.started],
    [
      ['order 1', 'order 2', 'order 3', 'order 4'],
      [1, 2, 3, 4],
    ],
  );
});

test('a timeout, abort or close after sending is unknown, and the command still completes', async () => {
  const { shop, client } = await open({ limits: { maxStreams: 3 } });
  const controller = new AbortController();
  const results = [
    send(client, { timeoutMs: 100, execution: 'a' }),
    send(client, { signal: controller.signal }),
    send(client),
  ];
  await shop.advance(100);
  controller.abort();
  void client.close();
  const other = await shop.client();
  const [beyondLimit, repeated] = [send(other), send(other, { execution: 'a' })];
  await shop.settle();
  assert.deepEqual(texts(...results), Array(3).fill('OUTCOME_UNKNOWN'));
  assert.ok(shop.runs.every(({ signal }) => !signal.aborted));
  await shop.advance(1000);
  assert.deepEqual(texts(beyondLimit, repeated), ['LIMIT_EXCEEDED retryable', 'order 1']);
});

test('a rate limit never returns a retryable error for the resend of a started command', async () => {
  const { shop, client } = await open({}, { limits: { requestsPerSecond: 1 } });
  const results = Array.from({ length: 10 }, () => send(client));
  await shop.settle();
  const lost = send(client);
  await shop.interrupt(client);
  assert.deepEqual(texts(...results, lost), [...Array(10).fill('OUTCOME_UNKNOWN'), 'LIMIT_EXCEEDED retryable']);
  assert.equal(shop.runs.length, 10);
});

const FIELDS = { call: true, command: true, execution: 'a' };

test('a command that arrives late in a replaced session does not start', async () => {
  const shop = await Shop.open({ maxWait: '100ms' });
  const [old, current] = [await shop.peer(ADDRESS), await shop.peer(ADDRESS)];
  current.request(CODE, 1, { ...FIELDS, origin: old.session.nonce });
  await shop.advance(100);
  assert.equal(current.take('REFUSED')[0]!.fields.retryable, true);
  await shop.worker();
  old.request(CODE, 1, FIELDS);
  await shop.advance(1000);
  assert.equal(shop.runs.length, 0);
});

test('a resend from another dispatcher stays unknown if it joins a command that never starts', async () => {
  const shop = await Shop.open();
  const peer = await shop.peer(ADDRESS);
  peer.request(CODE, 1, FIELDS);
  peer.request(CODE, 2, { ...FIELDS, origin: new Uint8Array(8) });
  await shop.advance(5000);
  assert.equal(peer.take('REFUSED').find(({ fields }) => fields.request === 2)!.fields.code, 'OUTCOME_UNKNOWN');
});

test('the receipt of a lost session expires', async () => {
  const { shop, client } = await open();
  const result = send(client, { timeoutMs: 600_000 });
  await shop.interrupt(client, 301_000);
  await shop.advance(5000);
  assert.deepEqual([result.text, shop.runs.length], ['OUTCOME_UNKNOWN', 0]);
});

test('the resend of a keyed call gets its kept outcome, and a new call with the key runs again', async () => {
  const { shop, client } = await open({ serves: 'calls' });
  const first = resultOf(client.request(CODE, { execution: 'a' }));
  await shop.settle();
  await shop.interrupt(client, 2000);
  assert.equal(first.text, 'order 1');
  const lost = resultOf(client.request(CODE, { execution: 'a' }));
  await shop.interrupt(client);
  await shop.advance(2000);
  assert.equal(lost.text, 'order 2');
});

for (const execution of ['a', undefined]) {
  test(`a call ${execution ? 'with' : 'without'} a key that returns between the last response and the end does not run again`, async () => {
    const shop = await Shop.open({ serves: 'calls' });
    await shop.worker((provider) =>
      provider.provide(CODE, async (subscription) => {
        subscription.respond(await shop.handler(subscription));
        await shop.sleep(2000);
        subscription.end();
      }),
    );
    const client = await shop.client();
    const result = resultOf(client.request(CODE, { execution }));
    await shop.settle();
    await shop.interrupt(client, 1500);
    await shop.advance(10_000);
    assert.equal(result.text, 'order 1');
  });
}

for (const isNoticed of [true, false]) {
  test(`a keyed call made after the run, on a link that is ${isNoticed ? 'down' : 'silent'}, gets no kept outcome`, async () => {
    const { shop, client } = await open({ serves: 'calls' });
    const first = resultOf(client.request(CODE, { execution: 'a' }));
    await shop.settle();
    const link = linkOf(client);
    if (isNoticed) link.cut();
    else link.peer!.dropping = true;
    await shop.advance(1500);
    const later = resultOf(client.request(CODE, { execution: 'a' }));
    link.cut();
    await shop.settle();
    shop.network.restore(ADDRESS);
    await shop.advance(2000);
    assert.deepEqual([texts(first, later), client.counts.calls], [['order 1', 'order 2'], 0]);
  });
}
