import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineContract, table, value } from '@trunkline/contract';
import * as z from 'zod';
import { startWith } from './system.js';

const Team = z.object({ team: z.string().toLowerCase(), limit: z.int().default(10) });
const desk = defineContract({
  tickets: table(1, { params: Team, body: z.object({ id: z.int() }) }),
  title: value(2, { params: z.object({ id: z.string().transform(Number) }), body: z.string() }),
  report: call(3, { params: Team, body: z.int(), cache: '1h', deadline: '1m' }),
});

test('a query gets parsed params, and its rows and values lose undeclared fields', async (t) => {
  const { system, provider, client, done } = await startWith(t, desk);
  const seen: unknown[] = [];
  provider.provideQuery(
    desk.tickets,
    ({ params }) => [{ id: seen.push(params), secret: 'x' }],
    (row) => row.secret,
  );
  provider.provideQuery(desk.title, ({ params }) => `ticket ${params.id + 1}`);
  const tickets = client.table(desk.tickets, { team: 'RED' });
  client.subscribe(desk.title, { params: { id: '07' } }, (message) => seen.push(message.json()));
  await done(tickets.ready());
  await system.advance(100);
  assert.deepEqual([[...tickets], seen], [[['x', { id: 1 }]], [{ team: 'red', limit: 10 }, 'ticket 8']]);
});

test('an invalidation matches params as the provider has parsed them', async (t) => {
  const { system, provider, client, errors, done } = await startWith(t, desk);
  const runs: unknown[] = [];
  provider.provideQuery(
    desk.tickets,
    ({ params }) => [{ id: runs.push(params.team) }],
    ({ id }) => id,
  );
  provider.provideQuery(desk.title, ({ params }) => String(runs.push(params.id)));
  for (const team of ['RED', 'Red', 'blue']) client.table(desk.tickets, { team });
  for (const id of ['07', '8']) client.subscribe(desk.title, { params: { id } }, () => {});
  await system.advance(100);
  const runsAfter = async (invalidate: () => Promise<boolean>) => {
    runs.length = 0;
    assert.equal(await done(invalidate()), true);
    await system.advance(100);
    return runs;
  };
  assert.deepEqual(await runsAfter(() => provider.invalidate(desk.tickets, { team: 'red' })), ['red', 'red']);
  assert.deepEqual(await runsAfter(() => provider.invalidate(desk.tickets, { team: 'rED' })), ['red', 'red']);
  assert.deepEqual(await runsAfter(() => provider.invalidate(desk.title, { id: 7 })), [7]);
  assert.deepEqual(errors, []);
});

test('an invalidation that precedes the report of the parsed params is not missed', async (t) => {
  const gate = Promise.withResolvers<boolean>();
  const params = z.object({ team: z.string().toLowerCase() });
  const contract = defineContract({ count: value(1, { params, body: z.int() }) });
  const { system, provider, client, done } = await startWith(t, contract);
  let runs = 0;
  const slow = value(1, { params: params.refine(() => gate.promise), body: z.int() });
  provider.provideQuery(defineContract({ count: slow }).count, () => ++runs);
  const seen: unknown[] = [];
  client.subscribe(contract.count, { params: { team: 'RED' } }, (message) => seen.push(message.json()));
  await system.advance(100);
  await done(provider.invalidate(contract.count, { team: 'red' }));
  gate.resolve(true);
  await system.advance(100);
  assert.deepEqual(seen, [2]);
});

test('partial and parsed params also select cached answers', async (t) => {
  const { provider, client, done } = await startWith(t, desk);
  let runs = 0;
  provider.provideCall(desk.report, () => ++runs);
  const answers = async () => {
    const all = [];
    for (const params of [{ team: 'RED' }, { team: 'red', limit: 5 }, { team: 'blue' }])
      all.push((await done(client.request(desk.report, { params }))).json());
    return all;
  };
  assert.deepEqual(await answers(), [1, 2, 3]);
  await done(provider.invalidate(desk.report, { team: 'red' }));
  assert.deepEqual(await answers(), [4, 5, 3]);
});

test('an invalid value makes the stream stale without quoting the data', async (t) => {
  const { system, provider, client, errors } = await startWith(t, desk);
  provider.provideQuery(desk.title, () => 42 as never);
  const subscription = client.subscribe(desk.title, { params: { id: '1' } });
  const reasons: string[] = [];
  subscription.on('status', ({ reason }) => reasons.push(reason));
  await system.advance(100);
  assert.equal(subscription.state, 'stale');
  assert.doesNotMatch(reasons.join(), /expected string/);
  assert.equal(errors[0]!.code, 'HANDLER_FAILED');
});

test('only the query of a table takes a function for keys', async (t) => {
  const { provider } = await startWith(t, desk);
  // @ts-expect-error A table needs its keys.
  assert.throws(() => provider.provideQuery(desk.tickets, () => []), /needs a function that returns a row's key/);
  // @ts-expect-error A value has none.
  assert.throws(() => provider.provideQuery(desk.title, () => '', String), /takes no function/);
  // @ts-expect-error The name is misspelled.
  void (() => provider.invalidate(desk.tickets, { taem: 'red' }));
});
