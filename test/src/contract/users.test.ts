import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { call, command, defineContract, push, table, value } from '@trunkline/contract';
import { bind, type ContractProvider, connect as connectProvider } from '@trunkline/contract/publisher';
import { connect } from '@trunkline/contract/subscriber';
import { Daemon } from '@trunkline/dispatcher';
import { pino } from 'pino';
import * as z from 'zod';
import { quiet } from '../support/in-process-daemon.js';
import { pushed } from '../support/pushed.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { until } from '../support/wait.js';

const TOKEN = 'the-token-of-the-backend-in-this-test';
const body = z.string();
/** A strict schema would refuse the param `user`, if it saw it. */
const params = z.strictObject({ id: z.int().optional() });
const shop = defineContract({
  me: call(1, { perUser: true, params, body, cache: '1m' }),
  place: command(2, { perUser: true, body }),
  mine: value(3, { perUser: true, body }),
  rows: table(4, { perUser: true, body }),
  inbox: push(5, { perUser: true, body }),
  open: call(6, { body, public: true }),
});

function serve(provider: ContractProvider): string[] {
  const errors: string[] = [];
  provider.on('error', ({ message }) => errors.push(message));
  provider.provideCall(shop.me, ({ user }) => user);
  provider.provideCall(shop.place, ({ user }) => user);
  provider.provide(shop.mine, ({ user, respond }) => respond(user));
  provider.provideTable(shop.rows, ({ user, replace }) => replace([['row', user]]));
  provider.provideCall(shop.open, () => 'open');
  return errors;
}

async function start(t: TestContext, more: object) {
  const access = { roles: { user: { subscribe: 'all' } }, jwt: { secret: SECRET, defaultRole: 'user' } };
  const configuration = { listen: ['tcp://127.0.0.1:0'], tokens: [TOKEN], access, ...more } as never;
  const daemon = await Daemon.start({ configuration, log: pino({ enabled: false }) });
  t.after(() => daemon.stop());
  const address = daemon.dispatcher.addresses[0]!;
  const closing = <T extends { close(): unknown }>(opened: T) => {
    t.after(() => opened.close());
    return opened;
  };
  return {
    backend: async () => closing(await connectProvider(address, { ...quiet, token: TOKEN })),
    login: async (sub: string) => closing(await connect(address, { ...quiet, token: signWithSecret({ sub }) })),
  };
}

test('each user gets their own answers, values, rows and events', async (t) => {
  const { backend, login } = await start(t, { contracts: [shop] });
  const provider = await backend();
  const errors = serve(provider);
  for (const user of ['ada', 'bob']) await provider.push(shop.inbox, user, { user });
  for (const user of ['ada', 'bob']) {
    const client = await login(user);
    const rows = client.table(shop.rows);
    await rows.ready();
    const messages = [await client.request(shop.me), await client.command(shop.place)];
    for (const service of [shop.mine, shop.inbox])
      messages.push((await client.subscribe(service)[Symbol.asyncIterator]().next()).value!);
    assert.deepEqual([rows.get('row'), ...messages.map((message) => message.json())], Array(5).fill(user));
    await assert.rejects(client.plain.request(1, { params: { user: 'ada' } }), { code: 'FORBIDDEN' });
  }
  for (const user of [undefined, '', 7])
    await assert.rejects(provider.push(shop.inbox, 'x', { user } as never), /is per user/);
  assert.deepEqual(errors, []);
});

test('a bound provider gets the user too', async (t) => {
  const provider = await bind('tcp://127.0.0.1:0', quiet);
  t.after(() => provider.close());
  serve(provider);
  const { login } = await start(t, {
    contracts: [shop],
    services: [{ name: 'me', providers: [provider.plain.address] }],
  });
  assert.equal((await (await login('ada')).request(shop.me)).json(), 'ada');
});

/** The services of the contract, as a file from before `perUser` has them. */
const stale = [
  { code: 1, serves: 'calls', deadline: '5s' },
  { code: 3, keep: 'last', retry: true },
  { code: 4, keep: 'lastPerKey' },
  { code: 5, ...pushed },
  { code: 6, serves: 'calls', deadline: '5s' },
];

test('a dispatcher without perUser gets no data of any user, and the provider logs why', async (t) => {
  const { backend, login } = await start(t, { services: stale });
  const provider = await backend();
  const errors = serve(provider);
  const bob = await login('bob');
  const forged = { user: 'ada' };
  const message = /is defined as "(\w+) per user", but the dispatcher has "\1": export the contract/;
  const refusal = { code: 'REFUSED', message };
  for (const params of [forged, undefined]) await assert.rejects(bob.plain.request(1, { params }), refusal);
  await assert.rejects(bob.plain.subscribe(3, { params: forged }).accepted(), refusal);
  await assert.rejects(bob.plain.table(4, forged).ready(), refusal);
  await assert.rejects(provider.push(shop.inbox, 'for ada', forged));
  assert.deepEqual(
    errors.map((text) => text.split(' ')[0]),
    ['me', 'mine', 'rows'],
  );
  assert.equal((await bob.request(shop.open)).json(), 'open');
});

test('a provider refuses a service whose kind or perUser differs at the dispatcher', async (t) => {
  const other = defineContract({ me: call(1, { body }), mine: call(3, { perUser: true, body }) });
  const { backend, login } = await start(t, { contracts: [shop] });
  const provider = await backend();
  const errors: string[] = [];
  provider.on('error', ({ message }) => errors.push(message));
  for (const service of Object.values(other)) provider.provideCall(service, () => 'wrong');
  const ada = await login('ada');
  await assert.rejects(ada.request(shop.me), /defined as "call", but the dispatcher has "call per user"/);
  await assert.rejects(ada.subscribe(shop.mine).accepted(), /but the dispatcher has "value per user"/);
  await until(() => errors.length === 2, 'both differences are logged');
});
