import assert from 'node:assert/strict';
import { test } from 'node:test';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { command, connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { quiet } from '../../support/in-process-daemon.js';
import { writeKeys } from '../../support/keys.js';
import { record } from '../../support/memory-system.js';
import { pushed } from '../../support/pushed.js';
import { until } from '../../support/wait.js';
import { ADA, access, BOB, jwtOf, Shop, USERS, userIn } from './shop.js';

const names = USERS.map(([, user]) => user);
const clientsOf = (shop: Shop) => Promise.all(USERS.map(([token]) => shop.client(token)));
const bytes = (text: string) => new TextEncoder().encode(text);

test('each user has their own value, table and delivery group', async (t) => {
  const shop = await Shop.start(t, [
    { code: 1, perUser: true, keep: 'last' },
    { code: 2, perUser: true, keep: 'lastPerKey' },
    { code: 3, perUser: true },
  ]);
  const provider = await shop.provider();
  provider.provide(1, (stream) => void stream.respond(userIn(stream)));
  provider.provideTable(2, (table) => table.replace([[userIn(table), 1]]));
  provider.provide(3, (stream) => void stream.respond(userIn(stream)));
  for (const [token, user] of USERS) {
    const client = await shop.client(token);
    const readers = [client.subscribe(1), client.subscribe(3, { return: 'group', group: 'same' })].map(record);
    const table = client.table(2);
    await until(() => readers.every((lines) => lines.length > 1) && table.size > 0, `${user} has data`);
    assert.deepEqual(readers, Array(2).fill(['live', user]));
    assert.deepEqual([...table.keys()], [user]);
  }
  const again = await shop.client(ADA);
  await again.table(2).ready();
  assert.equal(provider.subscriptionsOf(2), USERS.length, "a user's sessions share a stream");
});

test('users share no run, cached answer or outcome of a command', async (t) => {
  const shop = await Shop.start(t, [
    { code: 1, perUser: true, serves: 'calls', deadline: '1m', cache: '1m' },
    { code: 2, perUser: true, serves: 'calls', deadline: '1m' },
    { code: 3, perUser: true, serves: 'commands', deadline: '1m' },
  ]);
  const runs: number[] = [];
  (await shop.provider()).provideCall({ from: 1, to: 3 }, async (call) => {
    runs.push(call.code);
    await until(() => runs.filter((code) => code === call.code).length >= USERS.length, 'all users have a run');
    return userIn(call);
  });
  const clients = await clientsOf(shop);
  const calls: ((client: (typeof clients)[number]) => Promise<{ text(): string }>)[] = [
    (client) => client.request(1),
    (client) => client.request(2, { execution: 'same' }),
    (client) => command(client, 3, { execution: 'same' }),
  ];
  for (const call of [...calls, calls[0]!, calls[2]!])
    assert.deepEqual(await Promise.all(clients.map(async (client) => (await call(client)).text())), names);
  assert.equal(runs.length, 3 * USERS.length);
});

test('a repeated command may spell out the defaults of its params', async (t) => {
  const params = { type: 'object', properties: { count: { type: 'integer', default: 1 } } };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, serves: 'commands', deadline: '1m', params }]);
  let runs = 0;
  (await shop.provider()).provideCall(1, () => ++runs);
  const ada = await shop.client(ADA);
  for (const given of [{}, { count: 1 }])
    assert.equal((await command(ada, 1, { params: given, execution: 'k' })).json(), 1);
  await assert.rejects(command(ada, 1, { params: { count: 2 }, execution: 'k' }), { code: 'REQUEST_INVALID' });
});

test('a client cannot send the user in any spelling, and the attempt is audited', async (t) => {
  const shop = await Shop.start(t, [{ code: 1, perUser: true }]);
  (await shop.provider()).provideCall(1, ({ paramsBytes }) => paramsBytes);
  const bob = await shop.client(BOB);
  for (const params of [{ user: 'ada' }, { user: 'bob' }, { user: null }, bytes(' {"\\u0075ser" : "ada"}')])
    await assert.rejects(bob.request(1, { params }), { code: 'FORBIDDEN', message: /sets the param "user": omit it/ });
  const [{ name, action, target, result } = {}] = shop.local.dispatcher.core.audit.newest();
  assert.deepEqual([name, action, target, result], ['bob', 'subscribe', '1', 'FORBIDDEN']);
  for (const params of ['ada', ['ada'], null, bytes('{"a":1},{"user":"ada"}'), Uint8Array.of(255)])
    await assert.rejects(bob.request(1, { params }), { code: 'PARAMS_INVALID' });
  const odd = await bob.request(1, { params: bytes('{"z":9007199254740993,"__proto__":{"user":"ada"}}') });
  assert.equal(odd.text(), '{"__proto__":{"user":"ada"},"user":"bob","z":9007199254740993}');
});

test('a client without a name of its own is refused', async (t) => {
  const shop = await Shop.start(t, [{ code: 1, perUser: true }], { tokens: ['a-shared-token-of-some-length'] });
  (await shop.provider()).provideCall(1, userIn);
  for (const [token, message] of [
    ['', /has no name/],
    ['a-shared-token-of-some-length', /has no name/],
    [jwtOf(undefined), /names no user/],
    [jwtOf(42), /names no user/],
    [jwtOf('x'.repeat(256)), /more than 255 characters/],
    [jwtOf('\ud800'), /not valid Unicode/],
    ...['token', 'user', 'key', 'certificate'].map((kind) => [jwtOf(`${kind}:backend`), /reserved prefix/] as const),
  ] as const) {
    await assert.rejects((await shop.client(token)).request(1), { code: 'FORBIDDEN', message });
  }
  for (const name of ['x'.repeat(255), 'ADA', ' ada', '\u00e9', 'e\u0301', '"},{"', 'auth0|1:token:'])
    assert.equal((await (await shop.client(jwtOf(name))).request(1)).text(), name);
});

test('a dispatcher without authentication refuses every client', async (t) => {
  const shop = await Shop.start(t, [{ code: 1, perUser: true }], { access: undefined });
  await assert.rejects((await shop.client(ADA)).request(1), { code: 'FORBIDDEN', message: /has no name/ });
});

test('the schema describes the params without the user, and "restrict" sees both', async (t) => {
  const params = { type: 'object', properties: { page: { type: 'integer', default: 1 } }, additionalProperties: false };
  const user = { subscribe: 'all', restrict: { 1: 'params.user == "ada" && params.page == 1' } };
  const roles = { ...access.roles, user };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, params }], { access: { ...access, roles } });
  (await shop.provider()).provideCall(1, (call) => call.params);
  const [ada, bob] = await clientsOf(shop);
  assert.deepEqual((await ada!.request(1)).json(), { page: 1, user: 'ada' });
  await assert.rejects(ada!.request(1, { params: { other: 1 } }), { code: 'PARAMS_INVALID' });
  await assert.rejects(bob!.request(1), { code: 'FORBIDDEN' });
});

test('a reload that changes the claim with the user closes the renamed clients, and empties their tables', async (t) => {
  const services = [{ code: 1, perUser: true, keep: 'lastPerKey' }];
  const shop = await Shop.start(t, services);
  (await shop.provider()).provideTable(1, (table) => table.replace([[userIn(table), 1]]));
  const [renamed, same] = await Promise.all(['ada', '7'].map((name) => shop.client(jwtOf(name, { id: 7 }))));
  const table = renamed!.table(1);
  await table.ready();
  await shop.reload(services, { access: { ...access, jwt: { ...access.jwt, user: 'id' } } });
  await until(() => renamed!.state === 'closed', 'the client has closed');
  assert.deepEqual([table.size, table.error?.code, same!.state], [0, 'UNAUTHENTICATED', 'connected']);
});

test("a reload that takes a client's name away ends its per-user subscriptions", async (t) => {
  const services = [{ code: 1, perUser: true }, { code: 2 }];
  const shop = await Shop.start(t, services);
  (await shop.provider()).provide({ from: 1, to: 2 }, (stream) => void stream.respond(stream.paramsBytes));
  const client = await shop.client(ADA);
  const [own, shared] = [record(client.subscribe(1)), record(client.subscribe(2, { params: 2 }))];
  await until(() => own.length > 1 && shared.length > 1, 'both streams have a value');
  await shop.reload(services, { access: { ...access, jwt: { ...access.jwt, user: 'id' } } });
  await until(() => own.length > 2, 'the subscription has ended');
  assert.deepEqual(
    [own, shared],
    [
      ['live', '{"user":"ada"}', 'end FORBIDDEN'],
      ['live', '2'],
    ],
  );
});

test('a key is a user of its own kind, and a new name closes its client', async (t) => {
  const [own, pair] = [curveKeyPair(), curveKeyPair()];
  const { curve } = writeKeys(temporaryFolder(t), { own, allowed: [pair.publicKey] });
  const named = (name: string) => ({ access: { ...access, keys: [{ name, key: pair.publicKey, role: 'backend' }] } });
  const services = [{ code: 1, perUser: true, ...pushed, keep: 'last' }];
  const shop = await Shop.start(t, services, { curve, ...named('backend') });
  await using client = await connect(shop.local.address, { ...quiet, curve: { ...pair, serverKey: own.publicKey } });
  const lines = record(client.subscribe(1));
  for (const user of ['backend', 'token:backend', 'key:backend'])
    await shop.fetch('backend', `/services/1/publish?params.user=${user}`, `"${user}"`);
  await until(() => lines.length > 1, 'an event has arrived');
  const { effects = [] } = await shop.reload(services, named('other'));
  await until(() => lines.length > 2, 'the subscription has ended');
  assert.deepEqual(lines, ['live', '"key:backend"', 'end UNAUTHENTICATED']);
  assert.equal(
    effects.find(({ text }) => text.startsWith('service 1'))!.text,
    'service 1: 1 subscription ends with UNAUTHENTICATED, because the client becomes another user and closes',
  );
});
