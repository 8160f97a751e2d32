import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SeededRandom } from '../../support/memory-link.js';
import { ADDRESS, linkOf, Shop, send, texts } from './shop.js';

test("each of 2,000 commands runs once and is answered, although its caller's link is cut at random", async () => {
  const shop = await Shop.open({ concurrency: 16 });
  shop.duration = 20;
  await shop.worker();
  const clients = [await shop.client(), await shop.client(), await shop.client()];
  shop.runtime.latency = 10;
  const random = new SeededRandom();
  const results = [];
  for (let params = 0; params < 2000; params++) {
    const client = clients[Math.floor(random.next() * clients.length)]!;
    results.push(send(client, { params }));
    if (random.next() < 0.05 && client.state === 'connected') linkOf(client).cut();
    await shop.advance(8);
    shop.network.restore(ADDRESS);
  }
  await shop.advance(10_000);
  const { started } = shop;
  assert.equal(started.length, 2000);
  assert.deepEqual(
    texts(...results),
    results.map((_, params) => `order ${started.indexOf(params) + 1}`),
  );
});

test('at 2.5 times the capacity, maxWait keeps the provider answering in order', async () => {
  const shop = await Shop.open({ concurrency: 1, maxWait: '500ms' });
  shop.duration = 100;
  await shop.worker();
  const client = await shop.client();
  const results = [];
  for (let params = 0; params < 300; params++) {
    results.push(send(client, { params, timeoutMs: 1000 }));
    await shop.advance(40);
  }
  await shop.advance(1000);
  const answered = results.flatMap(({ text }, params) => (text.startsWith('order') ? [params] : []));
  assert.deepEqual(shop.started, answered);
  assert.ok(answered.length >= 120);
  assert.equal(results.filter(({ text }) => text === 'LIMIT_EXCEEDED retryable').length, 300 - answered.length);
});
