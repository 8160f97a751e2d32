import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { type CallHandler, type ProvidedCall, Provider, response } from '@trunkline/publisher/core';
import { CENTRE, CODE, dial, standalone } from '../support/topologies.js';

async function serve(handler: CallHandler, options: object = {}) {
  const { system, client: connect, advance } = await standalone(options);
  const provider = new Provider();
  const errors: string[] = [];
  provider.on('error', ({ code }) => errors.push(code));
  provider.attach(dial(system, CENTRE));
  provider.provideCall(CODE, handler);
  const client = connect();
  await advance(100);
  const request = async (params?: unknown) =>
    (await Promise.all([client.request(CODE, { params, timeoutMs: 500 }), advance(1000)]))[0];
  return { provider, client, errors, request, advance };
}

class Page {
  readonly data = [1, 2];
  readonly hasMore = false;
  async *[Symbol.asyncIterator]() {
    yield* this.data;
  }
}

for (const [name, value, text] of [
  ['undefined', undefined, ''],
  ['null', null, 'null'],
  ['true', true, 'true'],
  ['false', false, 'false'],
  ['an array', [1], '[1]'],
  ['bytes', Uint8Array.of(65), 'A'],
  ["an API client's page", new Page(), '{"data":[1,2],"hasMore":false}'],
] as const) {
  test(`provideCall answers with ${name}`, async () => {
    for (const handler of [() => value, async () => value]) {
      const { provider, request, errors } = await serve(handler);
      assert.equal((await request()).text(), text);
      assert.deepEqual([provider.subscriptions, errors], [0, []]);
    }
  });
}

test('a generator in JavaScript can yield a response without options', async () => {
  const { provide, client, advance } = await standalone({});
  await provide(async function* () {
    yield response('ok', undefined as never);
  });
  const [answer] = await Promise.all([client().request(CODE), advance(1000)]);
  assert.equal(answer.text(), 'ok');
});

test('the answer of provideCall can have metadata, and is always final', async () => {
  const { provider, request } = await serve(({ code, params }) => response([code, params], { tag: 'a', final: false }));
  const answer = await request({ id: 1 });
  assert.deepEqual([answer.json(), answer.tag, provider.subscriptions], [[CODE, { id: 1 }], 'a', 0]);
});

test('an empty answer is cached like any other', async () => {
  let runs = 0;
  const { request } = await serve(() => void runs++, { cache: '1m', deadline: '1h' });
  assert.deepEqual([(await request()).json(), (await request()).json(), runs], [undefined, undefined, 1]);
});

test('a function, generator or stream fails the call, and the stream is closed', async () => {
  const stream = new PassThrough();
  for (const handler of [() => () => {}, function* () {}, async function* () {}, async () => stream]) {
    const { provider, request, errors } = await serve(handler);
    const reported: string[] = [];
    provider.on('error', ({ message }) => reported.push(message));
    await assert.rejects(request(), { code: 'BODY_INVALID' });
    assert.match(reported.join(), /use provide for a stream/);
    assert.deepEqual(errors, ['BODY_INVALID']);
  }
  assert.ok(stream.destroyed);
});

test('a thrown TrunklineError refuses the call', async () => {
  const { request, errors } = await serve(() => Promise.reject(new TrunklineError('FORBIDDEN', 'not yours')));
  await assert.rejects(request(), { code: 'FORBIDDEN', message: /not yours/ });
  assert.deepEqual(errors, []);
});

test("running calls count against the provider's window, and abort when cancelled", async () => {
  const calls: ProvidedCall[] = [];
  const { client, advance } = await serve((call) => new Promise(() => calls.push(call)));
  for (let id = 0; id < 100; id++) client.request(CODE, { params: { id } }).catch(() => {});
  await advance(100);
  assert.equal(calls.length, 64);
  await Promise.all([client.close(), advance(10_000)]);
  assert.ok(calls.every(({ signal }) => signal.aborted));
});

test('provideCall needs a function', () => {
  assert.throws(() => new Provider().provideCall(CODE, undefined as never), { code: 'OPTION_INVALID' });
});
