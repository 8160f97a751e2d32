import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { SSE } from '../../support/event-reader.js';
import { configure } from '../../support/memory-dispatcher.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';
import { Site } from '../http/clients/site.js';
import { namedToken, SigningKey, trusting } from './secured-daemon.js';

const NEXT = 'ü'.repeat(16);
const roles = { feed: { provide: 'all' }, viewer: { subscribe: [1], admin: ['view', 'reload'] } };
const ada = { sub: 'ada', role: 'viewer' };
const bearer = (token: string) => ({ ...SSE, authorization: `Bearer ${token}` });

async function start(t: TestContext, jwt: object) {
  const site = await Site.start(t, [{ code: 1 }], {
    access: { roles, tokens: [namedToken('feed')], jwt: { roles: ['viewer'], ...jwt } },
  });
  /** Returns `accepted`, or the logged reason for the rejection. */
  const verdict = async (token: string) =>
    (await site.get('/api/status', bearer(token))).status === 200
      ? 'accepted'
      : String(site.local.logged.findLast(({ msg }) => msg === 'authentication failed: credentials refused')?.reason);
  return { site, verdict };
}

test('an HS256 token needs the secret and valid claims', async (t) => {
  const { verdict } = await start(t, { secret: SECRET, issuer: 'shop', algorithms: ['HS256'] });
  const claims = { ...ada, iss: 'shop' };
  const cases: [string, RegExp][] = [
    [signWithSecret(claims), /^accepted$/],
    [signWithSecret(claims, NEXT), /does not match "access.jwt.secret"/],
    [signWithSecret(ada), /"iss" is missing/],
    [signWithSecret({ ...claims, exp: 1 }), /expired/],
    [signWithSecret({ ...claims, exp: undefined }), /no "exp" claim/],
    [signWithSecret(claims, SECRET, 'none'), /"none" is not supported/],
    [signWithSecret(claims, SECRET, 'HS512'), /"HS512" is not supported/],
    [signWithSecret(claims, SECRET, 'RS256'), /requires "access.jwt.jwksUrl"/],
  ];
  for (const [token, expected] of cases) assert.match(await verdict(token), expected);
});

test('secrets and public keys work side by side, and neither stands in for the other', async (t) => {
  const key = new SigningKey();
  const { keysFile } = trusting(t, key) as { keysFile: string };
  const { verdict } = await start(t, { keysFile, audience: 'trunkline', secret: SECRET });
  const claims = { ...ada, aud: 'trunkline' };
  for (const token of [key.sign(claims), signWithSecret(claims)]) assert.equal(await verdict(token), 'accepted');
  const forged = signWithSecret(claims, readFileSync(keysFile, 'utf8'));
  assert.match(await verdict(forged), /does not match "access.jwt.secret"/);
  assert.match(await verdict(signWithSecret(claims, SECRET, 'EdDSA')), /does not match the signing key/);
  assert.match(
    await (await start(t, { keysFile, audience: false })).verdict(forged),
    /"HS256" requires "access.jwt.secret"/,
  );
});

test('a rotation disconnects only the clients of a removed secret, and reveals no secret', async (t) => {
  const { site, verdict } = await start(t, { secret: SECRET });
  const [oldToken, newToken] = [signWithSecret(ada), signWithSecret(ada, NEXT)];
  const rotate = async (secret: unknown) => {
    const file = JSON.parse(readFileSync(site.local.file, 'utf8'));
    writeFileSync(
      site.local.file,
      JSON.stringify({ ...file, access: { ...file.access, jwt: { secret, roles: ['viewer'] } } }),
    );
    const report = await site.local.daemon.reload();
    const view = await site.get('/api/configuration', bearer(newToken));
    assert.equal(view.status, 200);
    assert.doesNotMatch(JSON.stringify([report, view.text, site.local.logged]), new RegExp(`${SECRET}|${NEXT}`));
  };
  const before = await site.open('/services/1/stream', bearer(oldToken));
  await rotate([NEXT, SECRET]);
  const after = await site.open('/services/1/stream', bearer(newToken));
  (await site.source()).respond('first');
  await before.received('first');
  await rotate(NEXT);
  await before.closed();
  assert.match(await verdict(oldToken), /does not match/);
  (await site.source()).respond('second');
  assert.deepEqual((await after.received('second')).messages, ['first', 'second']);
});

test('an unusable secret is a configuration error that does not quote it', () => {
  const cases: [object, RegExp][] = [
    [{ secret: SECRET.slice(0, 31) }, /secret: must be at least 32 bytes/],
    [{ secret: [SECRET, 'short'] }, /secret\[1\]: must be at least 32 bytes/],
    [{ secret: '' }, /secret: must be/],
    [{ secret: [] }, /must not be empty/],
    [{ secret: Array(9).fill(SECRET) }, /1 to 8 secrets/],
    [{ secret: { current: SECRET } }, /1 to 8 secrets/],
    [{ secret: generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }) }, /is a public key/],
    [{ secret: SECRET, algorithms: ['HS256', 'RS256'] }, /verifies only HS256/],
    [{ secret: SECRET, jwksUrl: 'https://localhost/', algorithms: ['RS256'] }, /"secret" requires HS256/],
    [{ jwksUrl: 'https://localhost/', algorithms: ['HS256'] }, /HS256 requires "secret"/],
  ];
  for (const [jwt, expected] of cases) {
    const matches = ({ message }: Error) => expected.test(message) && !message.includes(SECRET.slice(0, 10));
    assert.throws(() => configure([], { access: { roles, jwt } }), matches);
  }
});
