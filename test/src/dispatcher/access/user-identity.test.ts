import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { command, connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';

const BACKEND = 'the-token-of-the-backend-in-this-test';

async function start(t: TestContext, limits: object = {}): Promise<InProcessDaemon> {
  const local = await InProcessDaemon.start(t, [{ code: 1, serves: 'commands', deadline: '20s' }], {
    http: '127.0.0.1:0',
    access: {
      roles: { user: { subscribe: [1], limits }, backend: { provide: [1] } },
      tokens: [{ name: 'backend', role: 'backend', sha256: createHash('sha256').update(BACKEND).digest('hex') }],
      jwt: { secret: SECRET, defaultRole: 'user' },
    },
  });
  const provider = await connectProvider(local.address, { ...quiet, token: BACKEND });
  t.after(() => provider.close());
  let orders = 0;
  provider.provideCall(1, () => ++orders);
  return local;
}

const LONG = 'a'.repeat(256);
for (const [kind, one, other] of [
  ['a numeric sub', { sub: 7 }, { sub: 8 }],
  ['no sub', { id: 'ada' }, { id: 'bob' }],
  ['names that differ only after 256 characters', { sub: `${LONG}1` }, { sub: `${LONG}2` }],
] as const) {
  test(`users whose JWTs have ${kind} have separate command keys, which outlast a token`, async (t) => {
    const local = await start(t);
    const send = async (claims: object) => {
      await using client = await connect(local.address, { ...quiet, token: signWithSecret(claims) });
      return (await command(client, 1, { execution: 'key' })).text();
    };
    const post = async (claims: object) => {
      const headers = {
        authorization: `Bearer ${signWithSecret(claims)}`,
        'content-type': 'application/json',
        'idempotency-key': 'http-key',
      };
      return (
        await fetch(`${local.dispatcher.httpAddress}/services/1/request`, { method: 'POST', headers, body: '{}' })
      ).text();
    };
    const answers = [];
    for (const run of [send, post]) answers.push(await run(one), await run(other), await run({ ...one, jti: 'new' }));
    assert.deepEqual(answers.map(Number), [1, 2, 1, 3, 4, 3]);
  });
}

test("the sessions of a named token do not count toward the limit of a JWT's user with that name", async (t) => {
  const local = await start(t, { maxSessions: 1 });
  await using client = await connect(local.address, {
    ...quiet,
    token: signWithSecret({ sub: 'backend' }),
    timeoutMs: 5000,
  });
  assert.equal((await command(client, 1)).text(), '1');
});
