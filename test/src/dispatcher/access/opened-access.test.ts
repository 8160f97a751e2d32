import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { namedToken, SigningKey, trusting } from './secured-daemon.js';

const secret = 's'.repeat(32);
const services = [{ code: 1 }];
const roles = { user: { subscribe: [1] }, backend: { provide: [1] }, admin: { admin: ['queues'] } };
const withJwt = (jwt: object) => ({ access: { roles, jwt } });
const provider = { issuer: 'https://id.invalid', audience: 'trunkline', roles: ['user'] };

async function check(t: TestContext, settings: object) {
  const file = join(temporaryFolder(t), 'trunkline.json');
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services, ...settings }));
  const command = trunklineInProcess(t, ['check', file]);
  return { file, exit: await command.exited, text: command.out + command.err };
}

/** A setting that opens access, and the line that its error names. */
const mistakes: [string, (t: TestContext) => object, RegExp][] = [
  ['no role for a JWT', () => withJwt({ secret }), /"roles": \["user", "backend"\], or set "defaultRole"/],
  ['a claim without a list', () => withJwt({ secret, role: 'scope', defaultRole: 'user' }), /"roles": \["backend"\]/],
  ['an empty list without a default role', () => withJwt({ secret, roles: [] }), /no token would get a role/],
  [
    'a missing list beside a lesser role that a token has',
    () => ({
      access: {
        roles: { ...roles, trial: {}, staff: { subscribe: 'all' } },
        tokens: ['trial', 'backend'].map((name) => namedToken(name)),
        jwt: { secret, defaultRole: 'user' },
      },
    }),
    /"roles": \["trial", "staff"\]/,
  ],
  ['requireExpiry', () => withJwt({ secret, roles: ['user'], requireExpiry: false }), /"maxLifetime": "none"/],
  [
    'jwksUrl without an issuer',
    () => withJwt({ ...provider, issuer: undefined, jwksUrl: 'https://id.invalid/keys' }),
    /add "issuer": /,
  ],
  ['discovery without an audience', () => withJwt({ ...provider, audience: undefined }), /add "audience": /],
  [
    'a key file without an audience',
    (t) => withJwt({ ...provider, ...trusting(t, new SigningKey()), audience: undefined }),
    /"audience": false/,
  ],
  ['keys without TLS', () => withJwt({ ...provider, jwksUrl: 'http://id.invalid/keys' }), /"privateNetwork": true/],
  ['discovery without TLS', () => withJwt({ ...provider, issuer: 'http://id.invalid' }), /"privateNetwork": true/],
  [
    'a rule for a code without a service',
    () => ({ access: { roles: { user: { subscribe: 'all', restrict: { 2: 'params.id == claims.sub' } } } } }),
    /delete the rule, or name the service/,
  ],
  [
    'a token in both lists',
    () => ({ tokens: ['user'], access: { roles, tokens: [namedToken('user')] } }),
    /delete it there, or delete this entry/,
  ],
  ['a token with a shell variable', () => ({ tokens: ['$TOKEN'] }), /tokens\[0\].*written \$\{NAME\}/],
  [
    'a JWT secret with a template',
    () => withJwt({ secret: '{{ lookup("env", "TRUNKLINE_JWT_SECRET") }}', roles: ['user'] }),
    /secret.*written \$\{NAME\}/,
  ],
];

for (const [what, settingsFor, line] of mistakes) {
  test(`${what} is an error in check, at the start and in a reload`, async (t) => {
    const settings = settingsFor(t);
    const { file, exit, text } = await check(t, settings);
    assert.equal(exit, 2);
    assert.match(text, line);
    await assert.rejects(Daemon.start({ file }), line);
    const local = await InProcessDaemon.start(t, services);
    local.write({ listen: ['tcp://127.0.0.1:0'], services, ...settings });
    await assert.rejects(local.daemon.reloadOrThrow(), line);
  });
}

test('the declared forms pass without a warning', async (t) => {
  const tokens = [namedToken('backend'), namedToken('admin')];
  for (const jwt of [
    { secret, defaultRole: 'user' },
    { ...provider, audience: false, maxLifetime: 'none' },
    { ...provider, issuer: 'http://id.invalid', privateNetwork: true },
    { ...provider, jwksUrl: 'http://[::1]/keys' },
  ]) {
    const { exit, text } = await check(t, { access: { roles, tokens, jwt } });
    assert.equal(exit, 0, text);
    assert.doesNotMatch(text, /warning/);
  }
});

test('a role that a token may claim instead of the default one is an error until the list is written', async (t) => {
  const jwt = { secret, defaultRole: 'user' };
  const { access } = withJwt(jwt);
  for (const anonymous of [undefined, 'backend']) {
    const { exit, text } = await check(t, { access: { ...access, anonymous } });
    assert.equal(exit, 2);
    assert.match(text, /claims the role "backend" would not get it.*"roles": \["backend"\]/);
  }
  assert.equal((await check(t, withJwt({ ...jwt, roles: [] }))).exit, 0);
});
