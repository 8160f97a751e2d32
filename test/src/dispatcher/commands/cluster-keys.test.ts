// A key that the caller supplies holds for all nodes of a cluster.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CLAIM_LIFETIME } from '../../../../dispatcher/dist/cluster/commands/own-claims.js';
import { texts } from './shop.js';
import { KEY, Shops } from './shops.js';

test('a repeated key gets the first answer or error at every node, even one without a provider', async () => {
  const shops = await Shops.open({}, ['a', 'b']);
  for (const node of ['a', 'b', 'c', 'a']) assert.equal((await shops.order(node)).text, 'order 1');
  for (const node of ['b', 'a', 'c']) {
    const { text, message } = await shops.order(node, { execution: 'other', params: 'nothing' });
    assert.deepEqual([text, message], ['REFUSED', 'sold out']);
  }
  assert.deepEqual(shops.started, ['boots', 'nothing']);
});

test('simultaneous attempts share one run, and wait for it beyond maxWait', async () => {
  const shops = await Shops.open({ maxWait: '1s' });
  shops.duration = 8000;
  const results = ['a', 'b', 'c'].map((node) => shops.send(node));
  await shops.wait(9000);
  assert.deepEqual(texts(...results), ['order 1', 'order 1', 'order 1']);
  assert.equal(shops.started.length, 1);
});

test('other params are refused at another node, during and after the run', async () => {
  const shops = await Shops.open();
  shops.duration = 5000;
  const first = shops.send('a');
  await shops.wait(500);
  assert.equal((await shops.order('b', { ...KEY, params: 'hat' })).text, 'REQUEST_INVALID');
  assert.equal(first.text, 'pending');
  await shops.wait(5000);
  assert.equal((await shops.order('c', { ...KEY, params: 'hat' })).text, 'REQUEST_INVALID');
  assert.equal((await shops.order('b')).text, 'order 1');
});

test('after a crash of the first node, the outcome is unknown everywhere, also at its successor', async () => {
  const shops = await Shops.open();
  shops.duration = 10_000;
  shops.send('a');
  await shops.wait(500);
  const waiting = shops.send('b');
  await shops.wait(500);
  shops.crash('a');
  assert.equal((await shops.order('c')).text, 'OUTCOME_UNKNOWN');
  shops.start('a');
  await shops.wait(10_000);
  assert.deepEqual(texts(waiting, await shops.order('a'), await shops.order('b')), Array(3).fill('OUTCOME_UNKNOWN'));
  assert.equal(shops.started.length, 1);
});

test('an evicted outcome is unknown, and its key does not run again', async () => {
  const shops = await Shops.open();
  await shops.order('a');
  shops.nodes.get('a')!.dispatcher.core.memory.cache.evict(Infinity);
  assert.deepEqual(texts(await shops.order('a'), await shops.order('b')), ['OUTCOME_UNKNOWN', 'OUTCOME_UNKNOWN']);
  assert.equal(shops.started.length, 1);
});

test('the key of a command that has not started is released, and a waiting attempt takes it over', async () => {
  const shops = await Shops.open({}, ['b']);
  assert.equal((await shops.order('a')).text, 'NOT_PROVIDED retryable');
  await shops.wait(200);
  assert.deepEqual(shops.log.claims.claims, []);
  const first = shops.send('a');
  await shops.wait(2000);
  assert.deepEqual(texts(await shops.order('b'), first), ['order 1', 'NOT_PROVIDED retryable']);
});

test('an attempt that takes a key over does not start after a later command', async () => {
  const shops = await Shops.open({}, ['b']);
  shops.send('a');
  await shops.wait(2000);
  const results = [shops.send('b'), shops.send('b', { params: 'later' })];
  await shops.wait(4000);
  assert.deepEqual(texts(...results, await shops.order('b')), ['LIMIT_EXCEEDED retryable', 'order 1', 'order 2']);
});

test('a node that cannot release a claim lets another node replace it', async () => {
  const shops = await Shops.open({ maxWait: '500ms' }, ['b']);
  shops.send('a');
  await shops.wait(300);
  shops.storeOf('a').lag = 3000;
  await shops.wait(300);
  assert.equal((await shops.order('b')).text, 'order 1');
  shops.storeOf('a').lag = 0;
  await shops.wait(6000);
  assert.equal((await shops.order('a')).text, 'order 1', 'the delayed release has not removed the new claim');
});

test('a claim that arrives after its command has failed does not block the key', async () => {
  const shops = await Shops.open({ maxWait: '500ms' });
  shops.storeOf('a').lag = 3000;
  assert.equal((await shops.order('a')).text, 'DISCONNECTED retryable');
  shops.storeOf('a').lag = 0;
  await shops.wait(4000);
  shops.crash('a');
  assert.equal((await shops.order('b')).text, 'order 1');
});

test('a supplied key costs one request to the store, and a generated key none', async () => {
  const shops = await Shops.open();
  await shops.order('a', {});
  assert.equal(shops.log.claims.requests, 0);
  await shops.order('a');
  await shops.wait(60_000);
  assert.equal(shops.log.claims.requests, 1);
});

test('commands start in order of arrival, whichever have a claim, also beyond the claims in flight', async () => {
  const shops = await Shops.open();
  const numbers = Array.from({ length: 600 }, (_, index) => index);
  for (const params of numbers) shops.send('a', params % 3 === 2 ? { params } : { params, execution: `key ${params}` });
  await shops.wait(4000);
  assert.deepEqual(shops.started, numbers);
});

test('a short outage of the store delays a command, and a long one refuses only supplied keys', async () => {
  const shops = await Shops.open();
  shops.log.cut('a');
  shops.world.later(500, () => shops.log.restore('a'));
  assert.equal((await shops.order('a')).text, 'order 1');
  shops.log.cut('a');
  const results = [shops.send('a', { execution: 'new' }), shops.send('a', {}), shops.send('a')];
  await shops.wait(5000);
  assert.deepEqual(texts(...results), ['DISCONNECTED retryable', 'order 2', 'order 1']);
  const later = [shops.send('a', { execution: 'new' }), shops.send('a', {})];
  await shops.wait(300);
  assert.deepEqual(texts(...later), ['DISCONNECTED retryable', 'order 3']);
});

test('a generated key starts if the claim ahead of it uses up maxWait', async () => {
  const shops = await Shops.open({ maxWait: '300ms' });
  shops.log.cut('a');
  const results = [shops.send('a'), shops.send('a', {})];
  await shops.wait(1000);
  assert.deepEqual(texts(...results), ['DISCONNECTED retryable', 'order 1']);
});

test('a key holds while a long command runs and its outcome is kept, and is then free', async () => {
  const shops = await Shops.open({ deadline: '10m' });
  shops.duration = CLAIM_LIFETIME + 20_000;
  const first = shops.send('a', { ...KEY, timeoutMs: 600_000 });
  await shops.wait(shops.duration + 295_000);
  shops.duration = 100;
  assert.deepEqual(texts(first, await shops.order('b')), ['order 1', 'order 1']);
  await shops.wait(CLAIM_LIFETIME - 295_000);
  assert.equal((await shops.order('b')).text, 'order 2');
});
