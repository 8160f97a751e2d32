import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OFFSET, payload, readU32, Type, type WaitingEvent } from '@trunkline/proto/internal';
import { configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { BACK, MemorySystem } from '../../support/memory-system.js';

const CODE = 1001;
const NOBODY = { code: 'NOT_PROVIDED', message: `waiting: no provider for service ${CODE}` };

test('notifies a pending subscription once that there is no provider, and again if the new provider does not answer', async () => {
  const system = await MemorySystem.start([{ code: CODE }]);
  const client = system.client();
  const told: WaitingEvent[] = [];
  const unnoticed: WaitingEvent[] = [];
  client.on('waiting', (waiting) => unnoticed.push(waiting));
  await system.settle();
  const subscription = client.subscribe(CODE);
  subscription.on('waiting', (waiting) => told.push(waiting));
  await system.advance(30_000);
  assert.deepEqual(told.splice(0), [NOBODY]);
  client.subscribe(CODE);
  await system.advance(30_000);
  assert.deepEqual(
    [told, unnoticed],
    [[], [NOBODY]],
    'a subscription without a listener emits the event on the client',
  );
  const provider = system.provider();
  provider.provide(CODE, () => new Promise(() => {}));
  await system.advance(30_000);
  const silent = { code: 'TIMEOUT', message: `waiting: the provider of service ${CODE} has not responded` };
  assert.deepEqual(told, [silent]);
});

test('sends no notice if the provider connects shortly after its subscribers', async () => {
  const system = await MemorySystem.start([{ code: CODE }]);
  const client = system.client();
  for (let index = 0; index < 500; index++) client.subscribe(CODE, { params: index });
  await system.advance(300);
  system.provider().provide(CODE, (subscription) => void subscription.respond('here'));
  const answered = client.answered();
  await system.advance(10_000);
  await answered;
  assert.equal(system.wire.filter(({ type }) => type === 'NOTICE').length, 0);
});

test('batches the notices for many pending requests', async () => {
  const system = await MemorySystem.start([{ code: CODE }]);
  const client = system.client();
  let told = 0;
  await system.settle();
  for (let index = 0; index < 12_000; index++) client.subscribe(CODE, { params: index }).on('waiting', () => told++);
  await system.advance(10_000);
  assert.equal(told, 12_000);
  assert.equal(system.wire.filter(({ type }) => type === 'NOTICE').length, 3, 'one NOTICE per time slice');
});

test('reports NOT_PROVIDED for a static provider that has no handler for the code', async () => {
  const system = await MemorySystem.start([{ code: CODE, providers: [BACK] }]);
  const provider = await system.bind(BACK);
  const client = system.client();
  const told: string[] = [];
  client.subscribe(CODE).on('waiting', ({ code }) => told.push(code));
  await system.advance(60_000);
  assert.deepEqual(told, ['NOT_PROVIDED']);
  await provider.close();
});

test('a request timeout names the reason for the missing response', async () => {
  const system = await MemorySystem.start([{ code: CODE }, { code: CODE + 1 }]);
  const client = system.client();
  const reasonOf = async (code: number) => {
    const answer = client.request(code, { timeoutMs: 3000 }).then(
      () => '',
      (error: Error) => error.message,
    );
    await system.advance(3000);
    return answer;
  };
  client.on('waiting', () => {});
  assert.equal(await reasonOf(CODE), `no final response within 3000 ms: no provider for service ${CODE}`);
  const provider = system.provider();
  provider.provide(CODE, () => () => {});
  provider.provide(CODE + 1, () => new Promise(() => {}));
  await system.settle();
  assert.match(await reasonOf(CODE), /: the provider of service 1001 accepted the request but sent no final response$/);
  assert.match(await reasonOf(CODE + 1), /: no provider of service 1002 has replied$/);
  system.server.network.cut('tcp://127.0.0.1:7400');
  system.server.network.forget('tcp://127.0.0.1:7400');
  await system.settle();
  assert.match(await reasonOf(CODE), /: no dispatcher at tcp:\/\/127\.0\.0\.1:7400 \(.*\)$/);
});

test('notifies a provider of offered codes that will never be requested', async () => {
  const system = await MemorySystem.start(
    [{ code: CODE }, { code: '2000-2999' }, { code: 3001, providers: [BACK] }, { code: 4001, kind: 'queue' }],
    { dataDirectory: '/data' },
  );
  const provider = system.provider();
  const told: string[] = [];
  provider.on('waiting', ({ code, message }) => told.push(`${code} ${message}`));
  for (const codes of [CODE, 2500, 9999, 3001, 4001, { from: 2900, to: 3500 }, { from: 5000, to: 6000 }]) {
    provider.provide(codes, () => {});
  }
  await system.settle();
  assert.deepEqual(told.splice(0), [
    'UNKNOWN_SERVICE offered but not routed: the forwarding table has no service for 9999, 5000-6000',
    'REQUEST_INVALID offered but not routed: the dispatcher has a queue for 4001',
    'REQUEST_INVALID offered but not routed: the forwarding table lists other providers for 3001',
  ]);
  provider.provide(9998, () => {});
  await system.settle();
  assert.equal(told.length, 1);
});

test('a reload notifies providers of offered codes that became unused or used', async () => {
  const kept = { code: CODE };
  const system = await MemorySystem.start([kept, { code: 2001 }, { code: 2002 }]);
  const provider = system.provider();
  const told: string[] = [];
  provider.on('waiting', ({ code, message }) => told.push(`${code} ${message}`));
  provider.on('known', (message) => told.push(message));
  for (const codes of [CODE, 2001, 2002, 3001, { from: 5000, to: 6000 }]) provider.provide(codes, () => {});
  await system.settle();
  assert.equal(told.splice(0).length, 1);
  const reload = async (services: object[]) => {
    system.server.reload(configure(services));
    await system.settle();
    return told.splice(0);
  };
  assert.deepEqual(await reload([kept, { code: 2002, providers: [BACK] }, { code: 3001 }, { code: 5500 }]), [
    'UNKNOWN_SERVICE offered but not routed: the forwarding table has no service for 2001',
    'REQUEST_INVALID offered but not routed: the forwarding table lists other providers for 2002',
    'the forwarding table has a service for 3001, 5000-6000',
  ]);
  assert.deepEqual(
    await reload([kept, { code: 2002, providers: [BACK] }, { code: 3001 }, { code: 5500, linger: '1s' }]),
    [],
  );
});

test('a client without the notice feature never gets a NOTICE (M-104)', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const types: number[] = [];
  made.runtime.tap = (_from, batch) => {
    for (let at = 0; at < batch.length; at += readU32(batch, at)) types.push(batch[at + OFFSET.type]!);
  };
  const before = payload.hello.encode;
  // Send the HELLO of a minimal client, which lists no features.
  payload.hello.encode = (hello) => before({ ...hello, features: [] });
  try {
    const peer = await made.peer();
    peer.offer(9999);
    peer.request(CODE, 1);
    await made.advance(20_000);
    assert.equal(peer.closed, undefined);
    assert.ok(types.includes(Type.REQUEST) && !types.includes(Type.NOTICE));
  } finally {
    payload.hello.encode = before;
  }
});
