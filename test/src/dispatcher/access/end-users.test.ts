import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';
import { namedToken } from './secured-daemon.js';

const [LIVE, QUEUE] = [1, 2];
const services = [{ code: LIVE }, { code: QUEUE, kind: 'queue', storage: 'memory' }];
const MIB = 2 ** 20;
const [ada, unnamed] = [signWithSecret({ sub: 'ada' }), signWithSecret({})];

/** Starts a dispatcher at which JWTs, anonymous clients and the token `user` have the same role. */
async function start(t: TestContext, user: object) {
  const jwt = { secret: SECRET, defaultRole: 'user' };
  const access = { roles: { user }, tokens: [namedToken('user')], jwt, anonymous: 'user' };
  const local = await InProcessDaemon.start(t, services, { access });
  const open = async (token: string) => {
    const client = await connect(local.address, { ...quiet, name: 'client', ...(token && { token }) });
    t.after(() => client.close());
    return client;
  };
  const limitsOf = async (token: string) => {
    await open(token);
    const { role } = [...local.dispatcher.peers.values()].at(-1)!.principal;
    const names = ['maxMessage', 'maxSessions', 'maxSubscriptions', 'maxStreams', 'maxFilters'] as const;
    return names.flatMap((name) => role.limit(name)?.max ?? []);
  };
  return { local, open, limitsOf };
}

test('end users have a default message size, and named ones also default counts', async (t) => {
  const { local, limitsOf } = await start(t, { subscribe: [LIVE], amqp: { '/': { configure: '.*' } } });
  const named = [MIB, 1000, 10_000, 5000, 1000];
  assert.deepEqual(await limitsOf(ada), named);
  assert.deepEqual([await limitsOf(unnamed), await limitsOf(''), await limitsOf('user')], [[MIB], [MIB], []]);
  const principals = () =>
    [...local.dispatcher.peers.values()].map(({ principal }) => principal.role.definition.limits);
  const before = principals();
  await local.daemon.reloadOrThrow();
  assert.deepEqual(principals(), before);
});

test('a limit of the role replaces only its own default', async (t) => {
  const { limitsOf } = await start(t, { subscribe: [LIVE], limits: { maxMessage: '4MiB', maxFilters: 0 } });
  assert.deepEqual(await limitsOf(ada), [4 * MIB, 1000, 10_000, 5000, 0]);
  assert.deepEqual(await limitsOf(''), [4 * MIB, 0]);
});

test('a role that may provide, publish or consume has no default limits', async (t) => {
  for (const role of [
    { provide: [LIVE] },
    { publish: [QUEUE] },
    { consume: [QUEUE] },
    { amqp: { '/': { read: 'a' } } },
  ]) {
    const { limitsOf } = await start(t, { subscribe: [LIVE], ...role });
    assert.deepEqual([await limitsOf(ada), await limitsOf('')], [[], []]);
  }
});

test("an end user's request above the default size is refused", async (t) => {
  const { open } = await start(t, { subscribe: [LIVE] });
  for (const token of [ada, '']) {
    const client = await open(token);
    await assert.rejects(client.request(LIVE, { params: Buffer.alloc(2 * MIB) }), { code: 'MESSAGE_TOO_LARGE' });
  }
});

test('end users join only the groups that their role lists', async (t) => {
  const role = { subscribe: [LIVE], consume: [QUEUE] };
  const [closed, listed] = [await start(t, role), await start(t, { ...role, groups: ['workers'] })];
  const consume = async ({ open }: typeof closed, token: string, group: string | null) =>
    (await open(token)).consume(QUEUE, { group }, () => {}).accepted();
  const refusal = { code: 'FORBIDDEN', message: /add that name to its "groups"/ };
  for (const token of [ada, '']) {
    await assert.rejects(consume(closed, token, 'workers'), refusal);
    await consume(closed, token, null);
    await consume(listed, token, 'workers');
  }
  await consume(closed, 'user', 'workers');
  const member = (await closed.open(ada)).subscribe(LIVE, { return: 'group', group: 'workers' }, () => {});
  await assert.rejects(member.accepted(), refusal);
});

test('a second role without permissions lifts no limit, but can state a higher one', async (t) => {
  const limits = { maxSessions: 3, maxMessage: '64KiB' };
  const roles = { user: { subscribe: [LIVE], limits }, newsletter: {}, premium: { limits: { maxSessions: 9 } } };
  const jwt = { secret: SECRET, roles: Object.keys(roles) };
  const { dispatcher } = await InProcessDaemon.start(t, services, { access: { roles, jwt } });
  const limitsOf = async (claims: object) => {
    const found = await dispatcher.authenticator.identify(signWithSecret(claims), 'test', '');
    assert.ok('role' in found);
    return [found.role.limit('maxSessions')?.max, found.role.limit('maxMessage')?.max];
  };
  for (const user of [{ sub: 'ada' }, {}]) {
    assert.deepEqual(await limitsOf({ ...user, role: ['user', 'newsletter'] }), [3, 65_536]);
    assert.deepEqual(await limitsOf({ ...user, role: ['user', 'premium'] }), [9, 65_536]);
  }
  assert.deepEqual(await limitsOf({ sub: 'ada', role: 'newsletter' }), [1000, MIB]);
});
