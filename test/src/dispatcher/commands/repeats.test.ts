// The repeat of a key whose outcome is unknown, at one dispatcher (PROTOCOL.md §43.5).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import type { Client, CommandOptions } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { ADDRESS, CODE, linkOf, SERVICE, Shop, send, texts } from './shop.js';

const KEY = { execution: 'order-7', params: 'boots' };
const REPEAT = { ...KEY, repeat: true };
const UNKNOWN = 'OUTCOME_UNKNOWN';
const IDEMPOTENT = { idempotent: true };

async function order(shop: Shop, client: Client, options: CommandOptions): Promise<string> {
  const result = send(client, options);
  await shop.advance(6000);
  return result.text;
}

/** Returns a shop whose first order has missed its deadline, and is still running. */
async function afterDeadline(options: object) {
  const shop = await Shop.open({ deadline: '2s', ...options });
  const worker = await shop.worker();
  const client = await shop.client();
  shop.duration = 60_000;
  assert.equal(await order(shop, client, KEY), UNKNOWN);
  shop.duration = 1000;
  return { shop, worker, client };
}

const evict = (shop: Shop) => shop.dispatcher.core.memory.cache.evict(Infinity);

for (const options of [{}, IDEMPOTENT]) {
  test(`a repeat joins a running command and gets a known outcome, with ${JSON.stringify(options)}`, async () => {
    const shop = await Shop.open(options);
    await shop.worker();
    const client = await shop.client();
    const first = send(client, { ...KEY, timeoutMs: 100 });
    await shop.advance(200);
    const results = [first.text, await order(shop, client, REPEAT), await order(shop, client, REPEAT)];
    assert.deepEqual(results, [UNKNOWN, 'order 1', 'order 1']);
    assert.equal(shop.runs.length, 1);
  });
}

test('a repeat stays unknown after the deadline, an eviction, and at a dispatcher without a record', async () => {
  const { shop, client } = await afterDeadline({});
  assert.equal(await order(shop, client, REPEAT), UNKNOWN);
  evict(shop);
  assert.equal(await order(shop, client, REPEAT), UNKNOWN);
  assert.equal(shop.runs.length, 1);
  const restarted = await Shop.open();
  await restarted.worker();
  assert.equal(await order(restarted, await restarted.client(), REPEAT), UNKNOWN);
  assert.equal(restarted.runs.length, 0);
});

test('a repeat stays unknown at an edge, with other params, and if it cannot be sent', async () => {
  const { shop, client } = await afterDeadline(IDEMPOTENT);
  const edge = 'tcp://127.0.0.1:7410';
  await shop.start(edge, [{ code: CODE, providers: [relayTo(ADDRESS)] }]);
  assert.equal(await order(shop, await shop.client(edge), REPEAT), UNKNOWN);
  assert.equal(await order(shop, client, { ...REPEAT, params: 'hat' }), UNKNOWN);
  linkOf(client).cut();
  await shop.advance(100);
  assert.equal(await order(shop, client, { ...REPEAT, timeoutMs: 50 }), UNKNOWN);
  assert.equal(shop.runs.length, 1);
});

for (const [name, options] of Object.entries({ marked: REPEAT, plain: KEY })) {
  test(`a ${name} repeat runs an idempotent command once more, and its outcome is kept`, async () => {
    const { shop, client } = await afterDeadline(IDEMPOTENT);
    const results = [send(client, options), send(client, options)];
    await shop.advance(200_000);
    assert.deepEqual([...texts(...results), await order(shop, client, options)], Array(3).fill('order 2'));
    assert.deepEqual(
      shop.runs.map(({ execution }) => execution),
      ['order-7', 'order-7'],
    );
    await shop.advance(91_000);
    assert.equal(await order(shop, client, options), 'order 2', 'the first outcome has expired alone');
    evict(shop);
    assert.equal(await order(shop, client, options), 'order 3');
  });
}

test('a rerun that fails or does not start stays unknown, and only a refusal settles it', async () => {
  const { shop, worker, client } = await afterDeadline(IDEMPOTENT);
  await worker.close();
  assert.equal(await order(shop, client, KEY), UNKNOWN);
  const errors = [new Error('no database'), new TrunklineError('FORBIDDEN'), new TrunklineError('REFUSED')];
  await shop.worker((provider) => provider.provideCall(CODE, () => Promise.reject(errors.shift())));
  const results = [];
  for (let count = 0; count < 4; count++) results.push(await order(shop, client, KEY));
  assert.deepEqual(results, [UNKNOWN, UNKNOWN, 'REFUSED', 'REFUSED']);
  evict(shop);
  assert.equal(shop.dispatcher.core.memory.cache.bytes, 0);
});

test('the resend of an idempotent command starts no second run', async () => {
  const shop = await Shop.open({ deadline: '2s', ...IDEMPOTENT });
  await shop.worker();
  const client = await shop.client();
  shop.duration = 60_000;
  const result = send(client, KEY);
  await shop.advance(100);
  await shop.interrupt(client, 3000);
  await shop.advance(5000);
  assert.deepEqual([result.text, shop.runs.length], [UNKNOWN, 1]);
});

test('a rerun that waits does not start after a reload has removed the declaration', async () => {
  const { shop, worker, client } = await afterDeadline(IDEMPOTENT);
  await worker.close();
  const result = send(client, REPEAT);
  await shop.advance(100);
  await shop.reload(ADDRESS, [SERVICE]);
  await shop.worker();
  await shop.advance(6000);
  assert.deepEqual([result.text, shop.runs.length], [UNKNOWN, 1]);
});

test('an exception of an idempotent handler leaves the outcome unknown, so that a repeat finds out', async () => {
  const shop = await Shop.open(IDEMPOTENT);
  const runs: unknown[] = [];
  await shop.worker((provider) =>
    provider.provideCall(CODE, ({ execution }) => {
      if (runs.push(execution) === 1) throw new Error('the connection broke after the commit');
      return 'stored';
    }),
  );
  const client = await shop.client();
  const results = [await order(shop, client, KEY), await order(shop, client, REPEAT)];
  assert.deepEqual(
    [results, runs],
    [
      [UNKNOWN, 'stored'],
      ['order-7', 'order-7'],
    ],
  );
});
