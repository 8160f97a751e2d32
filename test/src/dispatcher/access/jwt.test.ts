import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import amqp from 'amqplib';
import { SignJWT } from 'jose';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { ISSUER, KeyServer, SigningKey, serve } from '../../support/identity-provider.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { configure } from '../../support/memory-dispatcher.js';
import { until } from '../../support/wait.js';

const roles = {
  viewer: { amqp: 'all', admin: ['view'] },
  auditor: { admin: ['audit'] },
  deployer: { admin: ['reload'] },
};
const key = new SigningKey('one');
const inSeconds = (seconds: number) => Date.now() / 1000 + seconds;

async function start(t: TestContext, jwt: object) {
  const more = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
  const local = await InProcessDaemon.start(t, [], {
    ...more,
    access: { roles, jwt: { audience: 'trunkline', roles: Object.keys(roles), ...jwt } },
  });
  const request = (token: string, path = '/api/status') =>
    fetch(local.dispatcher.httpAddress + path, { headers: { authorization: `Bearer ${token}` } });
  const status = async (token: string, path?: string) => (await request(token, path)).status;
  /** Returns the logged reason for the rejection of a token. */
  const reason = async (token: string, expected = 401) => {
    assert.equal(await status(token), expected);
    return String(local.logged.findLast(({ msg }) => msg === 'authentication failed: credentials refused')?.reason);
  };
  return { local, request, status, reason };
}

function keysFile(t: TestContext, text = JSON.stringify({ keys: [key.jwk] })): string {
  const path = join(temporaryFolder(t), 'keys');
  writeFileSync(path, text);
  return path;
}

test('logs the reason for each rejected token, and never the token', async (t) => {
  const { local, reason } = await start(t, {
    keysFile: keysFile(t),
    issuer: 'here',
    algorithms: ['EdDSA'],
  });
  const sign = (claims: object, by = key) => by.sign({ iss: 'here', ...claims });
  const cases: [string, RegExp][] = [
    [sign({ aud: ['wiki'] }), /"aud" is \["wiki"\], but "access.jwt.audience" is "trunkline"/],
    [sign({ aud: undefined }), /"aud" is missing/],
    [sign({ iss: 'here/' }), /"iss" is "here\/", but "access.jwt.issuer" is "here"/],
    [sign({ nbf: inSeconds(600) }), /not valid for another \d+ s.*clockTolerance/],
    [sign({ exp: inSeconds(-600) }), /expired \d+ s ago/],
    [sign({ exp: undefined }), /no "exp" claim/],
    [sign({ exp: 'never' }), /"exp" claim is not a number/],
    [sign({}, new SigningKey('two')), /no signing key for EdDSA and the key ID "two"/],
    [sign({}, new SigningKey('one')), /signature does not match/],
    [sign({ role: ['reader'] }), /none of the token's roles \["reader"\]/],
    [sign({ role: undefined, roles: [] }), /names the claim "role", but the token has only .*"roles"/],
    [sign({ groups: 'g'.repeat(16_000) }), /the limit is 20480/],
    [await new SignJWT({}).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.alloc(32)), /algorithm "HS256"/],
    ['eyJhbGc.bm90.anNvbg', /not a well-formed JWT/],
    ['an-opaque-token', /not a signed JWT/],
  ];
  for (const [token, expected] of cases) assert.match(await reason(token), expected);
  const written = JSON.stringify([local.logged, local.dispatcher.core.audit.newest()]);
  for (const part of cases.flatMap(([token]) => token.split('.'))) assert.ok(!written.includes(part), part);
});

test('with the audience false, rejects tokens that name one and says what to configure', async (t) => {
  const { local, status, reason } = await start(t, { keysFile: keysFile(t), audience: false });
  assert.equal(await status(key.sign({ aud: undefined })), 200);
  assert.match(await reason(key.sign({ aud: 'wiki' })), /"wiki", but "access.jwt.audience" is not set/);
  await assert.rejects(connect(local.address, { ...quiet, token: key.sign() }), /set "access.jwt.audience"/);
});

test('reads roles from lists and nested claims, and adds up their permissions', async (t) => {
  const both = ['offline_access', 'viewer', 7, 'auditor'];
  const forms = {
    roles: { roles: both },
    'https://app.example/roles': { 'https://app.example/roles': both },
    'realm_access.roles': { realm_access: { roles: both } },
    'resource_access.app.example.roles': { resource_access: { app: {}, 'app.example': { roles: both } } },
    scope: { scope: 'openid viewer auditor' },
  };
  for (const [role, claims] of Object.entries(forms)) {
    const { status } = await start(t, { keysFile: keysFile(t), role });
    const token = key.sign({ ...claims, aud: ['account', 'trunkline'] });
    assert.deepEqual([await status(token), await status(token, '/api/audit')], [200, 200], role);
  }
});

test('applies the configured clock tolerance', async (t) => {
  const tokens = [key.sign({ exp: inSeconds(-1) }), key.sign({ nbf: inSeconds(100) })];
  for (const [clockTolerance, expected] of [
    ['0s', 401],
    ['2m', 200],
  ] as const) {
    const { status } = await start(t, { keysFile: keysFile(t), clockTolerance });
    for (const token of tokens) assert.equal(await status(token), expected, clockTolerance);
  }
});

test('tries every PEM key whose type fits the algorithm', async (t) => {
  const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const pairs = {
    ES384: generateKeyPairSync('ec', { namedCurve: 'P-384' }),
    RS256: rsa,
    PS512: rsa,
    ES256: generateKeyPairSync('ec', { namedCurve: 'P-256' }),
    EdDSA: generateKeyPairSync('ed25519'),
  };
  const tooShort = generateKeyPairSync('rsa', { modulusLength: 1024 });
  const pem = [tooShort, ...Object.values(pairs)].map(({ publicKey }) =>
    publicKey.export({ type: 'spki', format: 'pem' }),
  );
  const { status } = await start(t, { keysFile: keysFile(t, pem.join('')) });
  for (const [alg, { privateKey }] of Object.entries(pairs)) {
    const token = await new SignJWT({ role: 'viewer', aud: 'trunkline' })
      .setExpirationTime('1h')
      .setProtectedHeader({ alg })
      .sign(privateKey);
    assert.equal(await status(token), 200, alg);
  }
});

test('accepts a token of 16 KiB on every listener, whatever AMQP frame size is negotiated', async (t) => {
  const { local, status } = await start(t, { keysFile: keysFile(t) });
  const token = key.sign({ groups: 'g'.repeat(12_300) });
  assert.ok(token.length > 16 * 1024);
  const { httpAddress = '', amqpAddresses } = local.dispatcher;
  assert.equal(await status(token), 200);
  const headers = { authorization: `Basic ${btoa(`ada:${token}`)}` };
  assert.equal((await fetch(`${httpAddress}/api/whoami`, { headers })).status, 200);
  for (const address of [local.address, httpAddress.replace('http', 'ws')]) {
    await (await connect(address, { ...quiet, token })).close();
  }
  const connection = await amqp.connect(`${amqpAddresses[0]!.replace('//', `//ada:${token}@`)}?frameMax=4096`);
  await connection.updateSecret(Buffer.from(token), 'renewal');
  await connection.close();
});

test('fetches the keys again for an unknown key, at most once per cooldown', async (t) => {
  const server = await KeyServer.start(t, key);
  const { local, status } = await start(t, { ...server.settings, jwksCooldown: '1h' });
  for (let count = 0; count < 3; count++) assert.equal(await status(key.sign()), 200);
  assert.equal(server.fetches, 1);
  const [next, encryption, last] = [new SigningKey('next'), new SigningKey('encryption'), new SigningKey('last')];
  server.keys.push({ kty: 'future' }, { kty: 'oct', k: 'AA' }, { ...encryption.jwk, use: 'enc' }, next.jwk);
  assert.deepEqual(await Promise.all([status(next.sign()), status(next.sign())]), [200, 200]);
  server.keys.push(last.jwk);
  // The dispatcher has not looked for these keys, so a retry may succeed.
  for (const token of [encryption.sign(), last.sign()]) assert.equal(await status(token), 503);
  for (const token of [new SigningKey(key.kid).sign(), key.sign({ exp: undefined })])
    assert.equal(await status(token), 401);
  assert.equal(server.fetches, 2);
  await local.daemon.reloadOrThrow();
  assert.equal(await status(last.sign()), 200);
});

test('a client with a new key connects once the cooldown after an unknown key has passed', async (t) => {
  const server = await KeyServer.start(t, key);
  const { local, status } = await start(t, { ...server.settings, jwksCooldown: '1s' });
  assert.deepEqual([await status(key.sign()), await status(new SigningKey('retired').sign())], [200, 401]);
  const next = new SigningKey('next');
  server.keys.push(next.jwk);
  await (await connect(local.address, { ...quiet, token: next.sign() })).close();
});

test('a key that the provider replaces under the same ID ends only the sessions of the old key', async (t) => {
  const [kept, replacement] = [new SigningKey('kept'), new SigningKey(key.kid)];
  const server = await KeyServer.start(t, key, kept);
  const { local, status } = await start(t, { ...server.settings, jwksRefresh: '20ms' });
  const statesOf = async (token: string) => {
    const client = await connect(local.address, { ...quiet, token });
    t.after(() => client.close());
    const states: string[] = [];
    client.on('error', () => {});
    client.on('state', (state) => states.push(state));
    return states;
  };
  const token = key.sign();
  const [affected, bystander] = [await statesOf(token), await statesOf(kept.sign())];
  server.keys = [replacement.jwk, kept.jwk];
  await until(() => affected.includes('closed'), 'the session of the old key has ended');
  assert.deepEqual([await status(token), await status(replacement.sign())], [401, 200]);
  assert.deepEqual(bystander, []);
});

test('keeps the cached keys when the provider answers wrongly, also across a reload', async (t) => {
  const server = await KeyServer.start(t, key);
  const { local, status, reason } = await start(t, { issuer: server.url, jwksCooldown: '1ms', jwksRefresh: '20ms' });
  const token = key.sign({ iss: server.url });
  assert.equal(await status(token), 200);
  const answer =
    (body: unknown): RequestListener =>
    (_, response) =>
      response.end(JSON.stringify(body));
  const faults: [RequestListener, RegExp][] = [
    [(_, response) => response.writeHead(503).end(), /HTTP status 503/],
    [(_, response) => response.writeHead(302, { location: '/keys' }).end(), /HTTP status 302/],
    [(_, response) => response.end('<html>'), /not JSON/],
    [answer('x'.repeat(2 ** 20)), /larger than/],
    [answer({ issuer: 'elsewhere' }), /issuer is "elsewhere"/],
    [answer({ issuer: server.url, jwks_uri: 'data:,' }), /not an https URL/],
    [answer({ issuer: server.url, jwks_uri: 'http://id.invalid/keys' }), /id.invalid.*not an https URL/],
    [answer({ issuer: server.url, jwks_uri: `${server.url}/keys` }), /malformed/],
    [answer({ issuer: server.url, jwks_uri: `${server.url}/keys`, keys: [] }), /no usable signing key/],
  ];
  for (const [fault, expected] of faults) {
    server.fault = fault;
    await until(() => local.logged.some(({ problem }) => expected.test(String(problem))), `the log has ${expected}`);
    assert.equal(await status(token), 200);
  }
  assert.match(await reason(new SigningKey('other').sign(), 503), /no signing key .* refreshing the keys failed/);
  server.fault = () => {};
  await local.daemon.reloadOrThrow();
  assert.equal(await status(token), 200);
});

test('starts while the provider is down, and lets waiting clients in once it is back', async (t) => {
  const server = await KeyServer.start(t, key);
  server.fault = (request) => request.destroy();
  const { local, status, reason } = await start(t, { ...server.settings, jwksCooldown: '50ms' });
  assert.match(await reason(key.sign(), 503), /not been able to fetch/);
  for (const verb of ['value', 'stream']) assert.equal(await status(key.sign(), `/services/1/${verb}`), 503, verb);
  const headers = { authorization: `Basic ${btoa(`ada:${key.sign()}`)}` };
  assert.equal((await fetch(`${local.dispatcher.httpAddress}/api/overview`, { headers })).status, 503);
  const refusals = () => local.dispatcher.core.audit.results.get('UNAUTHENTICATED')!;
  const before = refusals();
  const connecting = connect(local.address, { ...quiet, token: key.sign() });
  await until(() => refusals() > before, 'the client is rejected');
  server.fault = undefined;
  await (await connecting).close();
});

test('a token with a new key waits for the end of an outage', async (t) => {
  const server = await KeyServer.start(t, key);
  const { local, status } = await start(t, { ...server.settings, jwksCooldown: '50ms' });
  assert.equal(await status(key.sign()), 200);
  const next = new SigningKey('next');
  server.keys.push(next.jwk);
  server.fault = (request) => request.destroy();
  const connecting = connect(local.address, { ...quiet, token: next.sign() });
  await until(() => local.dispatcher.core.audit.results.get('UNAUTHENTICATED')! > 0, 'the client is rejected');
  server.fault = undefined;
  await (await connecting).close();
});

/** Makes a server of the test the only proxy of this process. */
function useProxy(t: TestContext, url: string): void {
  const { env } = process;
  const others = Object.entries(env).filter(([name]) => !/_proxy$/i.test(name));
  process.env = { ...Object.fromEntries(others), ALL_PROXY: url };
  t.after(() => void Object.assign(process, { env }));
}

test('fetches the keys through the proxy of the environment, except from loopback', async (t) => {
  const requested: unknown[] = [];
  const proxy = await serve(t, (request, response) => {
    requested.push(request.url);
    response.end(JSON.stringify({ keys: [key.jwk] }));
  });
  useProxy(t, proxy.url);
  const remote = { jwksUrl: 'http://id.invalid/keys', issuer: ISSUER, privateNetwork: true };
  for (const jwt of [remote, (await KeyServer.start(t, key)).settings])
    assert.equal(await (await start(t, jwt)).status(key.sign()), 200);
  assert.deepEqual(requested, [remote.jwksUrl]);
});

test("asks the proxy for a tunnel to an https provider, and never logs the proxy's password", async (t) => {
  const tunnels: unknown[] = [];
  const proxy = createServer().listen(0, '127.0.0.1');
  t.after(() => proxy.close());
  proxy.on('connect', ({ url, headers }, socket) => {
    tunnels.push([url, headers['proxy-authorization']]);
    socket.on('error', () => {}).end('HTTP/1.1 403 Forbidden\r\n\r\n');
  });
  await once(proxy, 'listening');
  useProxy(t, `http://ada:PASSWORD@127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  const { local, reason } = await start(t, { jwksUrl: 'https://id.invalid/keys', issuer: ISSUER });
  assert.match(await reason(key.sign(), 503), /not been able to fetch.*403/);
  assert.deepEqual(tunnels[0], ['id.invalid:443', `Basic ${btoa('ada:PASSWORD')}`]);
  assert.doesNotMatch(JSON.stringify(local.logged), /PASSWORD/);
});

test('the configuration view hides the query of jwksUrl', async (t) => {
  const { url } = await serve(t, (_, response) => response.end(JSON.stringify({ keys: [key.jwk] })));
  const { request } = await start(t, { jwksUrl: `${url}/keys?APIKEY&key=APIKEY`, issuer: ISSUER });
  const view = await (await request(key.sign({ role: 'deployer' }), '/api/configuration')).text();
  assert.ok(view.includes(`"url":"${url}/keys?(hidden)"`), view);
  assert.doesNotMatch(view, /APIKEY/);
});

test('rejects JWT settings without exactly one usable source of keys', () => {
  const cases: [object, RegExp][] = [
    [{}, /set "issuer" for OpenID Connect discovery/],
    [{ issuer: 'demo' }, /must be an https URL for OpenID Connect discovery/],
    [{ jwksUrl: 'keys.json' }, /must be an https URL/],
    [{ jwksUrl: 'https://a:b@localhost/' }, /must not contain a user name/],
    [{ jwksUrl: 'https://localhost/', keysFile: 'keys' }, /cannot be combined/],
    [{ jwksUrl: 'https://localhost/', jwksRefresh: '999h' }, /the maximum is/],
  ];
  for (const [jwt, expected] of cases) assert.throws(() => configure([], { access: { roles, jwt } }), expected);
});
