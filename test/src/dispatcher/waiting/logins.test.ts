import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import amqp from 'amqplib';
import { PasswordChecker } from '../../../../dispatcher/dist/access/credentials/password-checker.js';
import { ProviderKeys } from '../../../../dispatcher/dist/access/credentials/provider-keys.js';
import { KeyServer, SigningKey } from '../../support/identity-provider.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { MemoryRuntime } from '../../support/memory-link.js';
import { assertHolds, overload, pause } from './load.js';

const hashOf = (user: number) => `$scrypt$ln=4,r=1,p=1$${String(user).padStart(22, 'A')}$${'A'.repeat(43)}`;

/** Makes every password match `hashOf`, after 200 ms on the virtual clock. */
function slowHashes(t: TestContext): MemoryRuntime {
  const runtime = new MemoryRuntime();
  const { mock } = t.mock.method(crypto, 'scrypt', (...args: unknown[]) => {
    const done = args.at(-1) as (error: null, key: Buffer) => void;
    void pause(runtime, 200).then(() => done(null, Buffer.alloc(32)));
  });
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  return runtime;
}

for (const [addresses, tries] of [
  [1, 3],
  [1000, 3],
  [1000, 1],
] as const) {
  test(`first logins succeed during and after an overload (addresses: ${addresses}, tries: ${tries})`, async (t) => {
    const runtime = slowHashes(t);
    t.mock.method(performance, 'now', () => runtime.time);
    const checker = new PasswordChecker();
    const attempt = async (user: number) =>
      assert.ok(await checker.matches('secret', hashOf(user), `${user % addresses}`));
    assertHolds(await overload(t, runtime, { capacity: 5, tries, attempt }));
  });
}

test('a password that was not checked is not reported as wrong', async (t) => {
  const runtime = slowHashes(t);
  const users = Array.from({ length: 34 }, (_, user) => ({
    name: `u${user}`,
    passwordHash: hashOf(user),
    role: 'all',
  }));
  const access = { roles: { all: { amqp: 'all', admin: ['view'] } }, users };
  const { dispatcher } = await InProcessDaemon.start(t, [], {
    http: '127.0.0.1:0',
    amqp: { address: '127.0.0.1:0' },
    access,
  });
  const headers = { authorization: `Basic ${btoa('u0:secret')}` };
  const manage = async () => (await fetch(`${dispatcher.httpAddress}/api/whoami`, { headers })).status;
  const port = Number(new URL(dispatcher.amqpAddresses[0]!).port);
  for (const { name } of users.slice(1)) void dispatcher.authenticator.identifyUser(name, 'secret', '127.0.0.1');
  assert.equal(await manage(), 429);
  await assert.rejects(
    amqp.connect({ hostname: '127.0.0.1', port, username: 'u0', password: 'secret' }),
    /320.*too many password checks/,
  );
  await runtime.advance(10_000);
});

test('logins that wait for signing keys share one download', async (t) => {
  const server = await KeyServer.start(t, new SigningKey('one'));
  const jwt = { issuer: server.url, audience: 'trunkline', roles: ['viewer'] };
  const { access } = configure([], { access: { roles: { viewer: {} }, jwt } });
  const keys = new ProviderKeys(access!.jwt!.provider!, { log: silentLog, keysWithdrawn() {} });
  t.after(() => keys.close());
  await Promise.all(Array.from({ length: 1000 }, () => keys.refreshForUnknownKey()));
  assert.deepEqual([server.fetches, keys.keys?.length], [1, 1]);
});

test('refused attempts do not use up a rate limit', async (t) => {
  const { runtime, dispatcher } = await MemoryDispatcher.start([], { limits: { sessionsPerSecond: 10 } });
  const { limits } = dispatcher.core;
  const subject = { session: 0, name: '', role: '', address: '127.0.0.1' };
  const attempt = async () =>
    assert.ifError(limits.count('sessions', limits.quotasFor(subject.address, ''), { subject }));
  assertHolds(await overload(t, runtime, { capacity: 10, attempt }));
});
