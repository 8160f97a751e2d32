import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { command } from '@trunkline/subscriber/core';
import { hashOfKey } from '../../../../dispatcher/dist/streams/commands/key-index.js';
import { relayTo } from '../../support/memory-relays.js';
import { ADDRESS, CODE, resultOf, SERVICE, Shop, send, texts } from './shop.js';

test('equal commands without keys each run, and their handlers get distinct UUIDs', async () => {
  const shop = await Shop.open();
  await shop.worker();
  const client = await shop.client();
  const results = [send(client), send(client)];
  await shop.advance(1000);
  assert.deepEqual(texts(...results), ['order 1', 'order 2']);
  for (const { execution } of shop.runs)
    assert.match(execution!, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  assert.deepEqual(client.counts, { subscriptions: 0, lines: 0, calls: 0, sends: 0 });
  assert.equal(shop.dispatcher.core.lines.size, 0);
});

for (const execution of ['a', 'Größe 🥾 "1"', '€'.repeat(256)]) {
  test(`a repeated key of length ${execution.length} gets the first outcome for five minutes`, async () => {
    const shop = await Shop.open();
    await shop.worker();
    const [one, other] = [await shop.client(), await shop.client()];
    const results = [];
    for (const ms of [500, 300_000, 2000, 1000]) {
      results.push(send(one, { execution }), send(other, { execution }));
      const conflict = send(other, { execution, params: 1 });
      await shop.advance(ms);
      assert.equal(conflict.text, 'REQUEST_INVALID');
    }
    assert.deepEqual(texts(...results), [...Array(6).fill('order 1'), 'order 2', 'order 2']);
    assert.equal(shop.runs[0]!.execution, execution);
  });
}

for (const [code, expected] of [
  ['TIMEOUT', 'TIMEOUT'],
  ['SHUTTING_DOWN', 'SHUTTING_DOWN'],
  ['LIMIT_EXCEEDED', 'LIMIT_EXCEEDED'],
  ['NOT_PROVIDED', 'OUTCOME_UNKNOWN'],
] as const) {
  test(`a handler's retryable ${code} is kept, and is not retryable`, async () => {
    const shop = await Shop.open({}, { defaults: { retry: true } });
    await shop.worker((provider) =>
      provider.provideCall(CODE, async (call) => {
        await shop.handler(call);
        throw new TrunklineError(code, 'nested', { retryable: true });
      }),
    );
    const client = await shop.client();
    for (let attempt = 0; attempt < 2; attempt++) {
      const result = send(client, { execution: 'a' });
      await shop.advance(10_000);
      assert.deepEqual([result.text, shop.runs.length], [expected, 1]);
    }
  });
}

test('the answer is the last response, also for a caller that joins after it, or else empty', async () => {
  const shop = await Shop.open();
  await shop.worker((provider) =>
    provider.provide(CODE, async (subscription) => {
      const { params, respond, gap, end } = subscription;
      shop.runs.push(subscription);
      if (params !== 'silent') for (const body of ['progress', 'done']) respond(body);
      if (params === 'gap') gap();
      await shop.sleep(1000);
      end();
    }),
  );
  const client = await shop.client();
  const results = [];
  for (let round = 0; round < 3; round++) {
    results.push(['parts', 'silent', 'gap'].map((params) => send(client, { params, execution: params })));
    await shop.advance(600);
  }
  for (const round of results) assert.deepEqual(texts(...round), ['done', '', 'OUTCOME_UNKNOWN']);
  assert.equal(shop.runs.length, 3);
});

test('a key outlasts reloads, also one that gives its code to another entry', async () => {
  const shop = await Shop.open({ code: '1100-1200' });
  await shop.worker();
  const client = await shop.client();
  const results = [];
  for (const options of [{}, { concurrency: 1 }, { code: '1000-2000' }, {}]) {
    results.push(send(client, { execution: 'a' }));
    await shop.advance(600);
    await shop.reload(ADDRESS, [{ ...SERVICE, ...options }]);
  }
  assert.deepEqual(texts(...results), Array(4).fill('order 1'));
});

for (const [change, services, code] of [
  ['removes the service', [], 'SERVICE_REMOVED'],
  ['changes "serves"', [{ code: CODE }], 'OPTION_INVALID'],
] as const) {
  test(`a reload that ${change} starts no further command`, async () => {
    const shop = await Shop.open({ concurrency: 1 });
    await shop.worker();
    const client = await shop.client();
    const results = [send(client), send(client), send(client)];
    await shop.settle();
    await shop.reload(ADDRESS, [...services, { code: 1 }]);
    await shop.advance(10_000);
    assert.deepEqual([texts(...results), shop.runs.length], [['OUTCOME_UNKNOWN', code, code], 1]);
  });
}

test('a repeated key gets its outcome after a reload has changed a default param, and is never plainly refused', async () => {
  const shop = await Shop.open({ params: { properties: { count: { default: 5 } } } });
  await shop.worker();
  const client = await shop.client();
  const first = send(client, { params: {}, execution: 'a' });
  await shop.advance(1000);
  await shop.reload(ADDRESS, [{ ...SERVICE, params: { properties: { count: { default: 1 } } } }]);
  const repeats = [{}, { count: 1 }, { count: 2 }].map((params) => send(client, { params, execution: 'a' }));
  await shop.settle();
  await shop.reload(ADDRESS, [{ ...SERVICE, params: { properties: { count: {} }, required: ['count'] } }]);
  repeats.push(send(client, { params: {}, execution: 'a' }));
  await shop.settle();
  assert.deepEqual(texts(first, ...repeats), ['order 1', 'order 1', 'order 1', 'REQUEST_INVALID', 'OUTCOME_UNKNOWN']);
});

test('keys with equal hashes have their own outcomes, which expire separately', async () => {
  const [one, other] = ['costarring', 'liquid'];
  assert.equal(hashOfKey(one), hashOfKey(other));
  const shop = await Shop.open();
  await shop.worker();
  const client = await shop.client();
  const results = [];
  for (const [execution, ms] of [
    [one, 100_000],
    [other, 2000],
    [one, 200_000],
    [other, 0],
    [one, 2000],
    [other, 100_000],
    [other, 2000],
    [one, 0],
  ] as const) {
    results.push(send(client, { execution }));
    await shop.advance(ms);
  }
  assert.deepEqual(
    texts(...results),
    [1, 2, 1, 2, 3, 2, 4, 3].map((number) => `order ${number}`),
  );
});

test('a call that runs when its service begins to serve commands is answered', async () => {
  const shop = await Shop.open({ serves: 'calls' });
  await shop.worker();
  const client = await shop.client();
  const call = resultOf(client.request(CODE));
  await shop.settle();
  await shop.reload(ADDRESS, [SERVICE]);
  const later = send(client);
  await shop.advance(1000);
  assert.deepEqual(texts(call, later), ['order 1', 'order 2']);
  assert.equal(shop.runs[0]!.execution, undefined);
});

test('an answer that is too large to keep still keeps its key', async () => {
  const shop = await Shop.open();
  await shop.worker((provider) => provider.provideCall(CODE, (call) => 'x'.repeat(300_000 * shop.runs.push(call))));
  const client = await shop.client();
  const first = send(client, { execution: 'a' });
  await shop.settle();
  const second = send(client, { execution: 'a' });
  await shop.settle();
  assert.deepEqual([first.text.length, second.text, shop.runs.length], [300_000, 'OUTCOME_UNKNOWN', 1]);
});

for (const [limit, most] of [
  ['4GiB', 32],
  ['256MiB', 16],
] as const) {
  test(`with a memory limit of ${limit}, the oldest outcomes are evicted at ${most} MiB, and raise no alarm`, async () => {
    const shop = await Shop.open({}, { memory: { limit } });
    await shop.worker((provider) => provider.provideCall(CODE, (call) => `${shop.runs.push(call)}`.padEnd(200_000)));
    const client = await shop.client();
    const { memory } = shop.dispatcher.core;
    const answers = [];
    for (const key of [...Array(200).keys(), 199, 0]) {
      const result = send(client, { execution: `${key}` });
      await shop.settle();
      answers.push(Number(result.text));
    }
    assert.deepEqual(answers.slice(-3), [200, 200, 201]);
    assert.deepEqual([Math.ceil(memory.cache.bytes / 2 ** 20), memory.alarms, memory.underPressure], [most, 0, false]);
    await shop.advance(302_000);
    assert.equal(memory.cache.bytes, 0);
  });
}

test('only a command reaches a service of commands, and only without a relay', async () => {
  const EDGE = 'tcp://127.0.0.1:7410';
  const shop = await Shop.open();
  await shop.reload(ADDRESS, [SERVICE, { code: 1 }, { code: 2, kind: 'queue', storage: 'memory' }]);
  await shop.start(EDGE, [{ code: CODE, providers: [relayTo(ADDRESS)] }]);
  await shop.worker();
  const [client, far] = [await shop.client(), await shop.client(EDGE)];
  const cases = [
    [resultOf(client.request(CODE, { execution: 'a' })), /use command\(\)/],
    [resultOf(client.subscribe(CODE).accepted() as never), /use command\(\)/],
    [resultOf(command(client, 1)), /set "serves": "commands"/],
    [resultOf(command(client, 2)), /not a service that serves commands/],
    [resultOf(command(client, 0)), /code/],
    [resultOf(command(JSON.parse('1121'), 1)), /must be a client/],
    [send(client, { execution: '' }), /1 to 256/],
    [send(client, { execution: 7 as never }), /execution/],
    [send(client, { item: 'boots' } as never), /no option "item"/],
    [send(far), /relays do not forward/],
    [resultOf(far.request(CODE)), /relays do not forward/],
  ] as const;
  await shop.advance(1000);
  for (const [{ text, message }, pattern] of cases) {
    assert.equal(text, 'OPTION_INVALID', message);
    assert.match(message, pattern);
  }
  assert.equal(shop.runs.length, 0);
});
