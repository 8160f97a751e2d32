import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const key = new SigningKey();
const roles = {
  customer: { subscribe: [1], amqp: 'all' },
  guest: { subscribe: [1] },
  admin: { subscribe: [1], admin: ['view', 'queues'], amqp: 'all' },
};
const services = [{ code: 1 }, { code: 2, kind: 'queue' }];
const seconds = (offset: number) => Math.floor(Date.now() / 1000) + offset;

async function start(t: TestContext, options: object) {
  const trusted = trusting(t, key);
  const access = (more: object) => ({
    access: {
      roles,
      tokens: [namedToken('admin'), namedToken('customer')],
      jwt: { ...trusted, roles: Object.keys(roles), ...more },
    },
  });
  const daemon = await SecuredDaemon.start(t, services, access(options));
  return {
    daemon,
    reload: (more: object) => daemon.reload(access(more)),
    purge: async (token: string) => (await daemon.act(token, { do: 'purge', code: 2 })).status,
    logs: (pattern: RegExp) => daemon.local.logged.some((line) => pattern.test(JSON.stringify(line))),
  };
}

test('without a list, a JWT has only the default role', async (t) => {
  const { purge } = await start(t, { roles: undefined, defaultRole: 'guest' });
  assert.equal(await purge(key.sign({ role: 'admin' })), 403);
});

test('a token needs an expiry within 400 days, unless maxLifetime is "none"', async (t) => {
  const { purge, reload } = await start(t, {});
  const day = 86_400;
  const tokens = [seconds(399 * day), seconds(401 * day), Date.now(), undefined].map((exp) =>
    key.sign({ role: 'admin', exp }),
  );
  assert.deepEqual(await Promise.all(tokens.map(purge)), [200, 401, 401, 401]);
  await reload({ maxLifetime: 'none' });
  assert.deepEqual(await Promise.all(tokens.map(purge)), [200, 200, 200, 200]);
  assert.equal(await purge(key.sign({ role: 'admin', exp: seconds(-day) })), 401);
});

test('a JWT has only the listed roles and the default role', async (t) => {
  const { purge, logs, reload } = await start(t, { roles: ['customer'] });
  assert.equal(await purge(key.sign({ role: 'admin' })), 401);
  assert.ok(logs(/none of the token's roles .*access\.jwt\.roles/));
  assert.equal(await purge(key.sign({ role: ['admin', 'customer'] })), 403);
  assert.equal(await purge('admin'), 200);
  await reload({ roles: [], defaultRole: 'guest' });
  for (const role of ['admin', 'guest']) assert.equal(await purge(key.sign({ role })), 403);
});

test('maxLifetime counts from iat and from now, and requires exp', async (t) => {
  const { daemon, logs } = await start(t, { maxLifetime: '1h' });
  for (const [claims, status] of [
    [{ exp: seconds(3600) }, 200],
    [{ iat: seconds(-3000), exp: seconds(600) }, 200],
    [{ exp: seconds(4000) }, 401],
    [{ iat: seconds(-3000), exp: seconds(1000) }, 401],
    [{ iat: seconds(9000), exp: seconds(9600) }, 401],
    [{ exp: Date.now() + 60_000 }, 401],
    [{ exp: undefined }, 401],
  ] as const) {
    const response = await daemon.get(key.sign({ role: 'admin', ...claims }), '/api/status');
    assert.equal(response.status, status, JSON.stringify(claims));
  }
  assert.ok(logs(/lifetime is \d+ s, but \\"access\.jwt\.maxLifetime\\" is 3600 s/));
});

for (const stricter of [{ roles: ['customer'] }, { maxLifetime: '10m' }]) {
  test(`a reload that sets ${Object.keys(stricter)} ends only the sessions that no longer qualify`, async (t) => {
    const { daemon, reload } = await start(t, {});
    const ended = await daemon.amqp('eve', key.sign({ sub: 'eve', role: 'admin' }));
    const kept = await daemon.amqp('ada', key.sign({ sub: 'ada', role: 'customer', exp: seconds(300) }));
    await Promise.all([once(ended.connection, 'close').catch(() => {}), reload(stricter)]);
    await (await kept.channel()).assertQueue('orders');
  });
}

test('the list cannot name an undefined role', async (t) => {
  const { reload } = await start(t, {});
  await assert.rejects(reload({ roles: ['custommer'] }), /access\.jwt\.roles\[0\].*customer/s);
});

test("a token that exceeds maxLifetime only by its issuer's fast clock names the clock", async (t) => {
  const { daemon, logs } = await start(t, { maxLifetime: '1h' });
  const token = key.sign({ role: 'admin', iat: seconds(600), exp: seconds(4200) });
  assert.equal((await daemon.get(token, '/api/status')).status, 401);
  assert.ok(logs(/s in the future.*synchronize the clocks/));
});
