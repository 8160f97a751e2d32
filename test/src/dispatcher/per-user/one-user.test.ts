// A client has one user for its whole life (PROTOCOL.md §52).
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { connect as connectProvider, push } from '@trunkline/publisher';
import { type Client, command, connect } from '@trunkline/subscriber';
import { EventReader, SSE } from '../../support/event-reader.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { pushed } from '../../support/pushed.js';
import { until } from '../../support/wait.js';
import { namedToken } from '../access/secured-daemon.js';
import { ADA, access, BOB, jwtOf, Shop, userIn } from './shop.js';

const SHARED = ['the-first-shared-token-of-this-test', 'the-second-shared-token-of-this-test'] as const;
const entry = (token: string, name: string) => ({ ...namedToken(token), name, role: 'backend' });
const withTokens = (...tokens: object[]) => ({ access: { ...access, tokens: [...access.tokens, ...tokens] } });
const rotating = { tokens: SHARED, ...withTokens(entry('old', 'billing'), entry('new', 'billing')) };
const changed = (user: string) => ({
  code: 'UNAUTHENTICATED',
  retryable: false,
  message: new RegExp(`changed to ${user}`),
});

/** Ends the sessions of all clients except the shop's provider, as a network fault would. */
function cut({ local }: Shop): void {
  for (const { principal, session } of local.dispatcher.peers.values())
    if (principal.name !== 'backend') session.close('SESSION_LOST', 'the test has closed the session', true);
}

/** Resolves with the client's state after its next attempt to connect. */
function nextState(client: Client): Promise<string> {
  client.on('error', () => {});
  return new Promise((resolve) => client.on('state', (state) => state === 'disconnected' || resolve(state)));
}

async function signIn(t: TestContext, services: object[], token: string, more: object = {}) {
  const shop = await Shop.start(t, services, more);
  const login = { token };
  return { shop, login, client: await shop.client(() => login.token) };
}

test('the user of each kind of credential', async (t) => {
  const nameless = (claims: object) => jwtOf(undefined, claims);
  const long = 'a'.repeat(300);
  const shop = await Shop.start(t, [{ code: 1 }], rotating);
  for (const [title, first, second, expected] of [
    ['a JWT with other claims', ADA, jwtOf('ada', { team: 2 }), 'connected'],
    ['a rotated named token', 'old', 'new', 'connected'],
    ['a rotated shared token', ...SHARED, 'connected'],
    ['an anonymous client', '', '', 'connected'],
    [
      'a refreshed JWT without a name',
      nameless({ id: 1, a: 1, jti: 'x' }),
      nameless({ a: 1, id: 1, jti: 'y' }),
      'connected',
    ],
    ['another JWT without a name', nameless({ id: 1 }), nameless({ id: 2 }), 'closed'],
    ['names that differ after the limit', jwtOf(`${long}1`), jwtOf(`${long}2`), 'closed'],
    ['a login', '', ADA, 'closed'],
    ['a logout', ADA, '', 'closed'],
    ['a JWT that is named like a token', 'old', jwtOf('token:billing'), 'closed'],
    ['a shared token after a named one', 'old', SHARED[0], 'closed'],
  ] as const) {
    await t.test(`${title}: ${expected}`, async () => {
      let token: string = first;
      await using client = await shop.client(() => token);
      token = second;
      const state = nextState(client);
      cut(shop);
      assert.equal(await state, expected);
    });
  }
});

test('a reconnect as another user fails the commands, empties the tables and reports one error', async (t) => {
  const services = [
    { code: 1, perUser: true, keep: 'lastPerKey', linger: '1m' },
    { code: 2, perUser: true, serves: 'commands', deadline: '1m' },
  ];
  const { shop, login, client } = await signIn(t, services, ADA);
  const provider = await shop.provider();
  const runs: unknown[] = [];
  provider.provideTable(1, (table) => table.replace([[userIn(table), 1]]));
  provider.provideCall(2, async ({ params, signal }) => {
    runs.push(params);
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
  });
  const tables = [client.table(1), client.table(1, { page: 2 })];
  await Promise.all(tables.map((table) => table.ready()));
  const seen: string[] = [];
  const errors: TrunklineError[] = [];
  client.on('error', (error) => errors.push(error));
  tables[0]!.on('change', (keys) => seen.push(`change ${[...keys]}`));
  tables[0]!.on('error', () => seen.push(`sizes ${tables.map(({ size }) => size)}`));
  tables[1]!.on('error', () => {});
  const sent = command(client, 2, { params: { item: 'socks' } });
  await until(() => runs.length === 1, 'the first command has started');
  const unsent = new Promise((resolve) =>
    client.on(
      'state',
      (state) => state === 'disconnected' && resolve(command(client, 2, { params: { item: 'boots' } })),
    ),
  );
  login.token = BOB;
  cut(shop);
  await Promise.all([assert.rejects(sent, { code: 'OUTCOME_UNKNOWN' }), assert.rejects(unsent, changed('jwt:bob'))]);
  assert.deepEqual(runs, [{ item: 'socks', user: 'ada' }]);
  assert.deepEqual(seen, ['sizes 0,0', 'change ada']);
  assert.deepEqual([client.state, tables[0]!.status, errors], ['closed', 'ended', [tables[0]!.error]]);
  assert.doesNotMatch(errors[0]!.message, /ada/);
});

test("a provider's buffered publishes and pushes are not sent as another user", async (t) => {
  const backend = { ...access.roles.backend, publish: 'all' };
  const tokens = [entry('one', 'one'), entry('two', 'two')];
  const settings = { access: { ...access, tokens, roles: { ...access.roles, backend } } };
  const shop = await Shop.start(
    t,
    [
      { code: 1, kind: 'queue', storage: 'memory' },
      { code: 2, ...pushed },
    ],
    settings,
  );
  let token = 'one';
  await using provider = await connectProvider(shop.local.address, { ...quiet, token: () => token });
  const failure = new Promise<TrunklineError>((resolve) => provider.on('error', resolve));
  const results = new Promise<PromiseSettledResult<unknown>[]>((resolve) => {
    const off = provider.on('state', () => {
      off();
      resolve(Promise.allSettled([provider.publish(1, 'job'), push(provider, 2, 'event')]));
    });
  });
  token = 'two';
  cut(shop);
  const error = await failure;
  assert.match(error.message, /changed to token:two/);
  for (const result of await results) {
    assert.ok(result.status === 'rejected');
    assert.match(result.reason.message, /not sent/);
    assert.equal(result.reason.cause, error);
  }
});

test('a provider has the same user at all of its nodes', async (t) => {
  const shops = await Promise.all([1, 2].map(() => Shop.start(t, [{ code: 1 }], withTokens(entry('two', 'two')))));
  let release = (_: string) => {};
  const second = new Promise<string>((resolve) => (release = resolve));
  const tokens = ['backend'];
  const addresses = shops.map(({ local }) => local.address);
  await using provider = await connectProvider(addresses, {
    ...quiet,
    everywhere: true,
    token: () => tokens.shift() ?? second,
  });
  const failure = new Promise<TrunklineError>((resolve) => provider.on('error', resolve));
  release('two');
  assert.match((await failure).message, /changed to token:two/);
  assert.equal(provider.state, 'closed');
});

test('a reload that renames a token closes its clients, as the plan says', async (t) => {
  const services = [{ code: 1, ...pushed }];
  const { shop, client } = await signIn(t, services, 'old', withTokens(entry('old', 'billing')));
  await client.subscribe(1).accepted();
  const state = nextState(client);
  const { effects = [] } = await shop.reload(services, withTokens(entry('old', 'invoices')));
  assert.equal(await state, 'closed');
  await assert.rejects(client.connection.ready(), changed('token:invoices.* keep the name'));
  assert.equal(
    effects.find(({ text }) => text.startsWith('service 1'))!.text,
    'service 1: 1 subscription ends with UNAUTHENTICATED, because the client becomes another user and closes',
  );
});

test('a client continues when a reload gives its unchanged token a name', async (t) => {
  const services = [{ code: 1 }];
  const named = { tokens: [], ...withTokens(entry(SHARED[0], 'billing')) };
  for (const before of [{ tokens: SHARED }, { access: undefined }]) {
    const { shop, client } = await signIn(t, services, SHARED[0], before);
    const state = nextState(client);
    await shop.reload(services, named);
    assert.equal(await state, 'connected');
  }
});

test('a client whose JWT gets a name in a reload is that user from then on', async (t) => {
  const services = [{ code: 1, perUser: true }];
  const { shop, login, client } = await signIn(t, services, jwtOf(undefined, { id: 7, csrf: 1 }));
  (await shop.provider()).provideCall(1, userIn);
  await shop.reload(services, { access: { ...access, jwt: { ...access.jwt, user: 'id' } } });
  await until(
    () =>
      client.request(1).then(
        () => true,
        () => false,
      ),
    'the token has been verified again',
  );
  login.token = jwtOf(undefined, { id: 7, csrf: 2 });
  const state = nextState(client);
  cut(shop);
  assert.equal(await state, 'connected');
});

test('an edge keeps relaying when its token is renamed', async (t) => {
  const services = [{ code: 1 }];
  const shop = await Shop.start(t, services, withTokens(entry('old', 'edge')));
  (await shop.provider()).provideCall(1, () => 'answer');
  const relayed = [{ code: 1, providers: [{ address: shop.local.address, kind: 'dispatcher', token: 'old' }] }];
  const edge = await InProcessDaemon.start(t, relayed);
  await using client = await connect(edge.address, quiet);
  assert.equal((await client.request(1)).text(), 'answer');
  await shop.reload(services, withTokens(entry('old', 'renamed')));
  const names = () => [...shop.local.dispatcher.peers.values()].map(({ principal }) => principal.name);
  await until(() => names().includes('renamed'), 'the edge has reconnected');
  assert.equal((await client.request(1)).text(), 'answer');
});

test("an event stream that resumes with another user's ID gets a gap and its own state", async (t) => {
  const roles = { ...access.roles, user: { subscribe: 'all', filter: 'key == claims.sub' } };
  const services = [
    { code: 1, keep: 'lastPerKey' },
    { code: 2, keep: 'lastPerKey', perUser: true },
  ];
  const shop = await Shop.start(t, services, { access: { ...access, roles } });
  const rows = ['bob', 'ada'].map((user) => [user, `row of ${user}`] as const);
  (await shop.provider()).provideTable({ from: 1, to: 2 }, (table) => table.replace(rows));
  for (const { code } of services) {
    const open = (token: string, more = {}) =>
      EventReader.open(t, shop.url(`/services/${code}/stream`), { ...SSE, authorization: `Bearer ${token}`, ...more });
    const { lastId } = await (await open(ADA)).received('row of ada');
    const { text } = await (await open(BOB, { 'last-event-id': lastId })).received('row of bob');
    assert.match(text, /event: gap.*row of bob/s);
    assert.doesNotMatch(text, /row of ada/);
  }
});

test('an HTTP stream reports its user, and ends if it is opened for that user with the token of another', async (t) => {
  const user = { subscribe: 'all', restrict: { 1: 'params.user == claims.sub' } };
  const services = [{ code: 1 }, { code: 2, perUser: true }];
  const shop = await Shop.start(t, services, { access: { ...access, roles: { ...access.roles, user } } });
  for (const path of ['1/stream?params.user=ada&heartbeat=1s', '2/stream?heartbeat=1s']) {
    const open = (token: string, query: string) =>
      EventReader.open(t, shop.url(`/services/${path}${query}`), { ...SSE, authorization: `Bearer ${token}` });
    for (const query of ['', '&user=jwt:ada']) await (await open(ADA, query)).received('"user":"jwt:ada"');
    const { text } = await (await open(BOB, '&user=jwt:ada')).received('event: end');
    assert.match(text, /"state":"ended".*"code":"UNAUTHENTICATED".*user has changed.*"retryable":false/s);
    assert.doesNotMatch(text, /event: (heartbeat|snapshot)/);
    const headers = { authorization: `Bearer ${BOB}` };
    assert.equal((await fetch(shop.url(`/services/${path}&user=jwt:ada`), { headers })).status, 401);
  }
});
