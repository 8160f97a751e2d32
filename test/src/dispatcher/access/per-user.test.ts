import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectPublisher, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { Access, type Principal } from '../../../../dispatcher/dist/access/access.js';
import { RoleTable } from '../../../../dispatcher/dist/access/role-table.js';
import { simCredentials } from '../../sim/access.js';
import { quiet } from '../../support/in-process-daemon.js';
import { configure } from '../../support/memory-dispatcher.js';
import { NEXT_MONTH } from '../../support/shared-secret.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const [ACCOUNTS, TRADES, QUEUE] = [1, 2, 3];
const services = [
  { code: ACCOUNTS, params: { properties: { account: { default: 'ada' } } } },
  { code: TRADES },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
];
const roles = {
  feed: { provide: 'all', publish: 'all' },
  customer: { subscribe: 'all', restrict: { [ACCOUNTS]: 'params.account == claims.sub' } },
  member: { subscribe: 'all', restrict: { '1-2': 'params.account in claims.accounts' } },
  trader: { subscribe: 'all', consume: 'all', groups: 'all', filter: 'key in claims.desks' },
};
const key = new SigningKey();

async function start(t: TestContext) {
  const tokens = [namedToken('feed'), namedToken('bob', 'customer')];
  const access = { roles, tokens, jwt: { ...trusting(t, key), roles: Object.keys(roles) }, anonymous: 'customer' };
  const daemon = await SecuredDaemon.start(t, services, { access });
  const provider = await connectPublisher(daemon.local.address, { ...quiet, token: 'feed' });
  t.after(() => provider.close());
  const upstream: Subscription[] = [];
  provider.provide({ from: ACCOUNTS, to: TRADES }, (subscription) => void upstream.push(subscription));
  const login = async (token: string) => {
    const client = await connect(daemon.local.address, { ...quiet, token });
    t.after(() => client.close());
    return client;
  };
  /** Subscribes, and resolves with an object that has the state or error code, and the keys received so far. */
  const watch = async (token: string, code: number, params?: unknown) => {
    const seen = { state: '', keys: [] as string[] };
    const subscription = (await login(token)).subscribe(code, { params }, ({ key }) => void seen.keys.push(key));
    subscription.on('status', ({ state }) => Object.assign(seen, { state }));
    subscription.on('error', () => {});
    subscription.on('end', ({ code }) => Object.assign(seen, { state: code }));
    await until(() => seen.state !== '' && seen.state !== 'pending', 'the request is answered');
    return seen;
  };
  return { daemon, access, provider, upstream, login, watch };
}

test('a restriction admits only the params that match the claims, and equal requests still share a stream', async (t) => {
  const { daemon, upstream, watch } = await start(t);
  const ada = key.sign({ sub: 'ada', role: 'customer' });
  const accountant = key.sign({ sub: 'eve', role: 'member', accounts: ['ada', 'bob'] });
  const cases: [token: string, params: unknown, state: string][] = [
    [ada, { account: 'ada' }, 'live'],
    [ada, undefined, 'live'],
    [accountant, { account: 'ada' }, 'live'],
    ['bob', { account: 'bob' }, 'live'],
    [ada, { account: 'bob' }, 'FORBIDDEN'],
    ['bob', undefined, 'FORBIDDEN'],
    [accountant, { account: 'eve' }, 'FORBIDDEN'],
    [key.sign({ role: 'customer' }), { account: '' }, 'FORBIDDEN'],
    ['', { account: '' }, 'FORBIDDEN'],
  ];
  for (const [token, params, state] of cases) {
    assert.equal((await watch(token, ACCOUNTS, params)).state, state, JSON.stringify(params));
  }
  assert.deepEqual(
    upstream.map(({ params }) => params),
    [{ account: 'ada' }, { account: 'bob' }],
  );
  assert.ok(daemon.audited.includes('ada | subscribe | 1 | FORBIDDEN'));
});

test('64-bit IDs in claims are compared exactly', async (t) => {
  const { watch } = await start(t);
  const token = key.signJson(`{"exp":${NEXT_MONTH},"role":"member","accounts":[9007199254740993]}`);
  assert.equal((await watch(token, TRADES, { account: 9007199254740993n })).state, 'live');
  assert.equal((await watch(token, TRADES, { account: 9007199254740992n })).state, 'FORBIDDEN');
});

test('a filter with claims gives each user their own messages from one stream, and from a queue', async (t) => {
  const { provider, upstream, login, watch } = await start(t);
  const trader = (desks?: string[]) => key.sign({ sub: 'trader', role: 'trader', desks });
  const none = await watch(trader(), TRADES);
  const [fx, both] = [await watch(trader(['fx', 'end']), TRADES), await watch(trader(['fx', 'oil', 'end']), TRADES)];
  for (const desk of ['fx', 'oil', 'gold', 'end']) {
    upstream[0]!.respond({}, { key: desk });
    await provider.publish(QUEUE, {}, { key: desk });
  }
  const consumed: string[] = [];
  (await login(trader(['oil', 'end']))).consume(QUEUE, { group: 'g' }, ({ key }) => void consumed.push(key));
  await until(() => [fx.keys, both.keys, consumed].every((keys) => keys.includes('end')), 'the last message arrives');
  assert.deepEqual([none.keys, fx.keys, both.keys], [[], ['fx', 'end'], ['fx', 'oil', 'end']]);
  assert.deepEqual([consumed, upstream.length], [['oil', 'end'], 1]);
});

test('a reload that tightens a restriction ends only the subscriptions that fail it', async (t) => {
  const { daemon, access, upstream, watch } = await start(t);
  const token = key.sign({ sub: 'ada', role: 'member', accounts: ['ada', 'bob'] });
  const [own, other] = [await watch(token, ACCOUNTS), await watch(token, ACCOUNTS, { account: 'bob' })];
  await daemon.reload({ access: { ...access, roles: { ...roles, member: roles.customer } } });
  await until(() => other.state === 'FORBIDDEN', 'the subscription ends');
  upstream[0]!.respond({}, { key: 'later' });
  await until(() => own.keys.includes('later'), 'the permitted subscription continues');
});

const tableOf = (defined: object) => new RoleTable(configure(services, { access: { roles: defined } }).access!.roles);

test('a renewed token changes the role only if a claim that the role uses has changed', () => {
  const table = tableOf(roles);
  const role = (claims: object) => table.find(['member', 'trader'], () => ({ accounts: [1], desks: [1], ...claims }))!;
  assert.deepEqual(
    [{ exp: 2 }, { accounts: [2] }, { desks: [2] }].map((claims) => role({ exp: 1 }).equals(role(claims))),
    [true, false, false],
  );
});

test('of several roles, only those that allow the params determine the filter', () => {
  const both = tableOf(roles).find(['customer', 'trader'], () => ({ sub: 'ada', desks: [] }))!;
  assert.equal(both.filterFor('subscribe', ACCOUNTS, '{"account":"ada"}'), '');
  assert.notEqual(both.filterFor('subscribe', ACCOUNTS, '{"account":"bob"}'), '');
});

test('params that a provider could read differently do not satisfy a restriction', () => {
  const member = tableOf(roles).find(['member'], () => ({ accounts: ['ada'] }))!;
  const params = ['{"account":"ada"}', '{"account":"bob","account":"ada"}', '{"account":"ada"', '\xff', ''];
  assert.deepEqual(
    params.map((one) => member.allowsStream(TRADES, one)),
    [true, false, false, false, false],
  );
});

test('the name of a certificate is its "sub" claim', () => {
  const { access } = configure(services, { access: { roles } });
  const certificates = [{ name: 'ada', role: 'customer' }];
  const { role } = new Access({ ...access!, certificates }, [], simCredentials).identifyCertificate('ada') as Principal;
  assert.ok(role.allowsStream(ACCOUNTS, '{"account":"ada"}') && !role.allowsStream(ACCOUNTS, '{"account":"bob"}'));
});

test('the configuration check names errors in restrictions and in filters with claims', () => {
  const errors: [role: object, message: RegExp][] = [
    [{ restrict: { accounts: 'true' } }, /the key must be a service code/],
    [{ restrict: { '9-1': 'true' } }, /the key must be a service code/],
    [{ restrict: { [QUEUE]: 'true' } }, /3 is a queue/],
    [{ restrict: { 1: 'body.a == 1' } }, /available names: params, claims/],
    [{ restrict: { 1: '' } }, /character 1/],
    [{ filter: 'key == claims.sub && params.a' }, /character 22: params is not available/],
    [{ filter: 'key in claims' }, /character 8: name one claim/],
  ];
  for (const [role, message] of errors) assert.throws(() => tableOf({ role }), message);
});

test('a single value in place of a list grants nothing, and is logged once per role and claim', async (t) => {
  const { daemon, upstream, watch } = await start(t);
  const warnings = () => daemon.local.logged.filter(({ expected }) => expected === 'list');
  const listed = await watch(key.sign({ sub: 'ada', role: 'trader', desks: ['fx'] }), TRADES);
  await watch(key.sign({ sub: 'bob', role: 'trader' }), TRADES);
  assert.deepEqual(warnings(), []);
  const single = await watch(key.sign({ sub: 'eve', role: 'trader', desks: 'fx' }), TRADES);
  await watch(key.sign({ sub: 'joe', role: 'trader', desks: 'rates' }), TRADES);
  const both = key.sign({ sub: 'kim', role: ['customer', 'member'], accounts: 7 });
  assert.equal((await watch(both, ACCOUNTS, { account: 7 })).state, 'FORBIDDEN');
  upstream[0]!.respond(1, { key: 'fx' });
  await until(() => listed.keys.length > 0, 'the response arrives');
  assert.deepEqual(single.keys, []);
  assert.deepEqual(
    warnings().map(({ level, user, role, claim, type }) => [level, user, role, claim, type]),
    [
      [40, 'eve', 'trader', 'desks', 'string'],
      [40, 'kim', 'member', 'accounts', 'number'],
    ],
  );
});
