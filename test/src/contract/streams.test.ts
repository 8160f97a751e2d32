import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { defineContract, events, push, table, value } from '@trunkline/contract';
import { type ContractStream, TrunklineError } from '@trunkline/contract/publisher';
import type { ContractSubscription } from '@trunkline/contract/subscriber';
import * as z from 'zod';
import type { Awaitable, StreamResult } from '../../../contract/dist/handler-types.js';
import { record } from '../support/memory-system.js';
import { startWith } from './system.js';

const Text = z.string().refine((text) => text !== 'bad', 'secret is wrong');
const shop = defineContract({
  price: value(1, { body: Text }),
  trades: events(2, { body: Text }),
  rows: table(3, { body: Text }),
  news: push(4, { params: z.object({ room: z.string().min(1) }), body: Text }),
});

/** Records the bodies, states, gaps and end of a subscription, with every reason. */
function watch(subscription: ContractSubscription<string>) {
  const lines = record(subscription);
  const reasons: unknown[] = [];
  subscription.on('message', (message) => lines.push(`= ${message.json()}`));
  subscription.on('status', ({ reason }) => reasons.push(reason));
  return { lines, reasons };
}

type Stream = ContractStream<undefined, string, false>;
type Sleep = (ms: number) => Promise<void>;
const outage = new Error('secret database error');
/** Handlers that send `first` and then fail. */
const failures: Record<string, (stream: Stream, sleep: Sleep) => Awaitable<StreamResult<string>>> = {
  'an exception': ({ respond }) => {
    respond('first');
    throw outage;
  },
  'a rejection': async ({ respond }, sleep) => {
    respond('first');
    await sleep(10);
    throw outage;
  },
  'an exception in a generator': async function* () {
    yield 'first';
    throw outage;
  },
  'the timeout of another call': async function* () {
    yield 'first';
    throw new TrunklineError('TIMEOUT');
  },
  'an invalid yielded body': async function* () {
    yield* ['first', 'bad'];
  },
  'an invalid body in a callback': ({ respond }, sleep) => {
    respond('first');
    void sleep(10).then(() => assert.equal(respond('bad'), false));
  },
};

for (const [name, fail] of Object.entries(failures)) {
  for (const service of [shop.price, shop.trades]) {
    test(`${service.kind}: a stream survives ${name}`, async (t) => {
      const { provider, client, system, errors } = await startWith(t, shop);
      let runs = 0;
      provider.provide(service, (stream) =>
        ++runs === 1 ? fail(stream, (ms) => system.sleep(ms)) : stream.respond('second'),
      );
      const { lines, reasons } = watch(client.subscribe(service));
      await system.advance(5000);
      const bodies = lines.filter((line) => line.startsWith('='));
      assert.deepEqual(bodies, ['= first', '= second']);
      assert.deepEqual(lines.filter((line) => /^(live|stale|end)/.test(line)).slice(-2), ['stale', 'live']);
      if (service.kind === 'events') assert.match(lines.join(), /= first.*,gap .*= second/);
      assert.equal(errors.length, 1);
      assert.doesNotMatch(reasons.join(), /secret/);
    });
  }
}

test('a value survives an exception before its first response', async (t) => {
  const { provider, client, system, errors } = await startWith(t, shop);
  let runs = 0;
  provider.provide(shop.price, ({ respond }) => {
    if (++runs < 3) throw outage;
    respond('ready');
  });
  const { lines } = watch(client.subscribe(shop.price));
  await system.advance(10_000);
  assert.deepEqual([lines.filter((line) => /^(=|end|error)/.test(line)), errors.length], [['= ready'], 2]);
});

for (const code of ['REFUSED', 'FORBIDDEN', 'PARAMS_INVALID'] as const) {
  test(`${code} ends a value, before or after a response`, async (t) => {
    const { provider, client, system, errors } = await startWith(t, shop);
    for (const bodies of [[], ['first']]) {
      const provided = provider.provide(shop.price, async function* () {
        yield* bodies;
        throw new TrunklineError(code);
      });
      const { lines } = watch(client.subscribe(shop.price));
      await system.advance(10_000);
      assert.ok(lines.includes(`end ${code}`) && !lines.includes('stale'), lines.join());
      await provided.withdraw();
    }
    assert.deepEqual(errors, []);
  });
}

test('invalid params end a value, events and a table, with a synchronous or asynchronous schema', async (t) => {
  for (const isValid of [() => false, async () => false]) {
    const options = { params: z.object({ id: z.int().refine(isValid, 'unknown') }), body: Text };
    const strict = defineContract({ price: value(1, options), trades: events(2, options), rows: table(3, options) });
    const { provider, client, errors, done } = await startWith(t, strict);
    const params = { id: 1 };
    const refusal = { code: 'PARAMS_INVALID', message: /params\.id: unknown/ };
    for (const service of [strict.price, strict.trades]) {
      provider.provide(service, () => assert.fail('the handler ran'));
      await assert.rejects(done(client.subscribe(service, { params }).accepted()), refusal);
    }
    provider.provideTable(strict.rows, () => assert.fail('the handler ran'));
    await assert.rejects(done(client.table(strict.rows, params).ready()), refusal);
    assert.deepEqual(errors, []);
  }
});

test('the end of a subscription runs the cleanup, and closes a generator and a waiting stream', async (t) => {
  const { provider, client, system, errors } = await startWith(t, shop);
  const closed: string[] = [];
  const quiet = new PassThrough({ objectMode: true });
  const handlers = [
    () => () => closed.push('function'),
    async function* ({ signal }: Stream) {
      try {
        yield 'first';
        await new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
      } finally {
        closed.push('generator');
      }
    },
    () => quiet,
  ];
  for (const handler of handlers) {
    const provided = provider.provide(shop.price, handler);
    const subscription = client.subscribe(shop.price, {}, () => {});
    await system.advance(10);
    void subscription.unsubscribe();
    await system.advance(60_000);
    await provided.withdraw();
  }
  await new Promise(setImmediate);
  assert.deepEqual([closed, quiet.destroyed, errors], [['function', 'generator'], true, []]);
});

test('a handler does not start after its request has ended during an asynchronous check', async (t) => {
  let pass = () => {};
  const params = z.object({}).refine(() => new Promise((resolve) => (pass = () => resolve(true))));
  const slow = defineContract({ price: value(1, { params, body: Text }) });
  const { provider, client, system } = await startWith(t, slow);
  let runs = 0;
  provider.provide(slow.price, () => void runs++);
  const subscription = client.subscribe(slow.price);
  await system.advance(10);
  void subscription.unsubscribe();
  await system.advance(60_000);
  pass();
  await system.advance(10);
  assert.equal(runs, 0);
});

test('a table takes rows, pairs, promises and changes', async (t) => {
  const { provider, client, system } = await startWith(t, shop);
  const rows = client.table(shop.rows);
  provider.provideTable(shop.rows, async ({ replace, set, delete: remove }) => {
    for (const step of [
      () => replace(['1', '2'], (row) => ({ key: `k${row}`, tag: 'row' })),
      () => replace(Promise.resolve(new Map([['a', '3']]))),
      () => set('b', '4'),
      () => remove('a'),
    ]) {
      await step();
      await system.sleep(100);
    }
  });
  const states = [];
  for (const ms of [50, 100, 100, 100]) {
    await system.advance(ms);
    states.push(Object.fromEntries(rows));
  }
  assert.deepEqual(states, [{ k1: '1', k2: '2' }, { a: '3' }, { a: '3', b: '4' }, { b: '4' }]);
});

test('a table sends no field that the toJSON of a row hides', async (t) => {
  class Clerk {
    readonly stored = { password: 'secret', changed: new Set() };
    readonly id = 1;
    toJSON() {
      return { id: this.id };
    }
  }
  const staff = defineContract({
    open: table(1, { body: z.unknown() }),
    loose: table(2, { body: z.looseObject({ id: z.int() }) }),
  });
  const { provider, client, system, errors } = await startWith(t, staff);
  provider.provideQuery(
    staff.open,
    () => [new Clerk()],
    () => 'a',
  );
  provider.provideTable(staff.loose, ({ replace }) => replace([['a', new Clerk() as never]]));
  const tables = [client.table(staff.open), client.table(staff.loose)];
  await system.advance(100);
  assert.deepEqual(
    tables.map((each) => [...each]),
    [[['a', { id: 1 }]], []],
  );
  assert.match(errors[0]!.message, /a Set/);
});

for (const method of ['set', 'replace'] as const) {
  test(`an invalid row in ${method} makes the table stale until its handler has run again`, async (t) => {
    const { provider, client, system, errors } = await startWith(t, shop);
    let runs = 0;
    provider.provideTable(shop.rows, ({ replace, set }) => {
      void replace([['a', `run ${++runs}`]]);
      if (runs > 1) return;
      void system.sleep(10).then(() => {
        if (method === 'set') set('a', 'bad');
        else void replace([['a', 'bad']]);
        set('b', 'later');
      });
    });
    const rows = client.table(shop.rows);
    await system.advance(100);
    assert.deepEqual([rows.status, [...rows]], ['stale', [['a', 'run 1']]]);
    assert.doesNotMatch(rows.reason, /secret/);
    await system.advance(5000);
    assert.deepEqual([rows.status, [...rows]], ['live', [['a', 'run 2']]]);
    assert.match(errors.map(({ message }) => message).join(), /^[^,]*rows: body: secret is wrong, in the row "a"$/);
  });
}

test('a push reaches the subscribers with its params, also one that arrives hours later', async (t) => {
  const { provider, client, system, done } = await startWith(t, shop);
  const other = watch(client.subscribe(shop.news, { params: { room: 'b' } }));
  const params = { room: 'a' };
  assert.deepEqual(await done(provider.push(shop.news, '12', { params })), { sequence: 1, subscribed: false });
  await assert.rejects(provider.push(shop.news, 'bad', { params }), { code: 'BODY_INVALID' });
  await assert.rejects(provider.push(shop.news, 'x', { params: { room: '' } }), { code: 'PARAMS_INVALID' });
  await assert.rejects(provider.push(shop.news, 'x', { params, user: 'ada' } as never), /news is not per user/);
  await system.advance(2 * 3_600_000);
  const received: string[] = [];
  client.subscribe(shop.news, { params }, (message) => received.push(message.json()));
  await system.advance(10);
  assert.deepEqual([received, other.lines.filter((line) => line.startsWith('='))], [['12'], []]);
});
