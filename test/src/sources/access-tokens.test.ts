import assert from 'node:assert/strict';
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { jwtVerify } from 'jose';
import type { Hooks } from '../../../dispatcher/dist/sources/process/hooks.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { definitionOf, observe, startSources } from './harness.js';
import { documentOf, SimulatedClients, sourceWith, TOKEN_URL } from './simulated-clients.js';

const oauth = { url: TOKEN_URL, form: { grant_type: 'client_credentials' } };
const answer = (status: number, headers: Record<string, string> = {}) => ({
  status,
  header: (name: string) => headers[name] ?? null,
});
const rule = (conditions: object, reaction: string) =>
  Object.fromEntries([...Object.entries(conditions), ['then', reaction]]);
const pemOf = (key: KeyObject) => key.export({ type: 'pkcs8', format: 'pem' }) as string;

test('a 401 renews the token although a hook has moved it', async () => {
  const clients = new SimulatedClients();
  const client = clients.open({ oauth });
  const hooks = { request: async (request: object) => ({ ...request, headers: { 'x-token': 'moved' } }) };
  const request = await client.prepare({ method: 'GET', url: TOKEN_URL, headers: {} }, hooks as unknown as Hooks);
  assert.equal(client.judge(request, answer(401)).hasNewToken, true);
  assert.equal(await clients.tokenOf(client), 'access-2');
});

test('a late 401 for the previous token is repeated with the current one, which stays in use', async () => {
  const clients = new SimulatedClients();
  const client = clients.open({ oauth });
  const [first, late] = [await clients.prepare(client), await clients.prepare(client)];
  client.judge(first, answer(401));
  assert.equal(await clients.tokenOf(client), 'access-2');
  assert.equal(client.judge(late, answer(401)).hasNewToken, true);
  await clients.pass(10);
  assert.equal(await clients.tokenOf(client), 'access-2');
});

test('three answers with 403 in a row renew the token, with backoff, unless they are a rate limit', async () => {
  const clients = new SimulatedClients();
  const client = clients.open({ oauth });
  const send = async (status: number, headers = {}) =>
    client.judge(await clients.prepare(client), answer(status, headers));
  for (const status of [403, 403, 200, 403, 403, 200]) await send(status);
  for (let count = 0; count < 4; count++) await send(403, { 'retry-after': '1' });
  assert.equal(clients.forms.length, 1);
  for (const expected of [false, false, true]) assert.equal((await send(403)).hasNewToken, expected);
  assert.equal(await clients.tokenOf(client), 'access-2');
  for (let second = 0; second < 60; second++) await send(403).then(() => clients.pass(1));
  assert.ok(clients.forms.length <= 7, `${clients.forms.length}`);
});

test('a token endpoint that hangs does not delay requests while the token is valid', async () => {
  const clients = new SimulatedClients();
  const client = clients.open({ oauth });
  await clients.tokenOf(client);
  clients.answer = () => new Promise(() => {});
  await clients.pass(85);
  assert.equal(await clients.tokenOf(client), 'access-1');
  await clients.pass(20);
  assert.equal(clients.forms.length, 2);
  await assert.rejects(clients.tokenOf(client), /no access token: no response within 10 s/);
});

test('a rule tests the headers of a response, and never matches a message', async () => {
  const clients = new SimulatedClients();
  const errors = [
    rule({ headers: { 'X-Login': ['FAILED', 'DENIED'] } }, 'retry'),
    rule({ status: 200, headers: { 'x-left': 0 } }, 'refuse'),
    rule({ headers: { 'x-user': { exists: false } } }, 'refuse'),
  ];
  const client = clients.open({ errors });
  const request = await clients.prepare(client);
  const actionOf = (headers: object) => client.judge(request, answer(200, { 'x-user': 'ann', ...headers })).action;
  const given = [{ 'x-login': 'OK' }, { 'x-login': 'FAILED' }, { 'x-login': 'OUT, DENIED' }, { 'x-left': '0' }];
  assert.deepEqual(given.map(actionOf), ['accept', 'retry', 'retry', 'refuse']);
  assert.equal(client.judge(request, answer(200)).action, 'refuse');
  assert.equal(client.judgeMessage(request, documentOf({})), undefined);
});

test('a rule renews the token for a response or a message, with backoff if every token is rejected', async () => {
  const errors = [rule({ when: { '/error': 'expired' } }, 'renew')];
  const expired = documentOf({ error: 'expired' });
  for (const isMessage of [false, true]) {
    const clients = new SimulatedClients();
    const client = clients.open({ oauth: { ...oauth, refusalWait: '0s' }, errors });
    const verdicts = [];
    for (let count = 0; count < 3; count++) {
      const request = await clients.prepare(client);
      const opened = client.judge(request, answer(200), isMessage ? undefined : expired);
      const { action, hasNewToken } = isMessage ? client.judgeMessage(request, expired)! : opened;
      verdicts.push(`${request.headers.authorization} ${action} ${hasNewToken}`);
    }
    const later = 'Bearer access-2 retry false';
    assert.deepEqual(verdicts, ['Bearer access-1 retry true', later, later]);
    await clients.pass(2);
    assert.equal(await clients.tokenOf(client), 'access-3');
  }
  assert.throws(() => sourceWith({ errors }), /"renew" requires "oauth"/);
});

test('a JWT assertion is the grant, or authenticates the client for another grant', async () => {
  const clients = new SimulatedClients();
  const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const key = JSON.stringify({ private_key: pemOf(rsa.privateKey), private_key_id: 'k1', client_email: 'robot@test' });
  await clients.tokenOf(clients.open({ oauth: { url: TOKEN_URL, jwt: { key, claims: { scope: 'read' } } } }));
  const { assertion, ...rest } = clients.forms[0]!;
  assert.deepEqual(rest, { grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer' });
  const expected = { issuer: 'robot@test', audience: TOKEN_URL, maxTokenAge: '1h' };
  const { payload, protectedHeader } = await jwtVerify(assertion!, rsa.publicKey, expected);
  assert.deepEqual([payload.scope, payload.sub], ['read', undefined]);
  assert.deepEqual(protectedHeader, { alg: 'RS256', typ: 'JWT', kid: 'k1' });

  const curve = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const form = { ...oauth.form, client_id: 'app' };
  await clients.tokenOf(clients.open({ oauth: { ...oauth, form, jwt: { key: pemOf(curve.privateKey) } } }));
  await jwtVerify(clients.forms[1]!.client_assertion!, curve.publicKey, { issuer: 'app', subject: 'app' });
  const mismatched = clients.open({ oauth: { ...oauth, jwt: { key, algorithm: 'ES256' } } });
  await assert.rejects(clients.tokenOf(mismatched), /"oauth.jwt.key" is not a private key for ES256/);
});

test('a signing key is checked, and is a secret', () => {
  const key = pemOf(generateKeyPairSync('ed25519').privateKey);
  assert.throws(() => sourceWith({ oauth: { ...oauth, jwt: { key: 'key.pem' } } }), /must be an unencrypted private/);
  assert.throws(() => sourceWith({ oauth: { ...oauth, jwt: { key } } }), /set the issuer/);
  const { secrets } = definitionOf({
    sources: { api: { http: TOKEN_URL, budget: '1/1s', oauth: { ...oauth, jwt: { key, claims: { iss: 'me' } } } } },
    services: [{ code: 1, source: { name: 'api', path: '/', every: '1s' } }],
  });
  assert.ok(secrets.includes(key.split('\n')[1]!));
});

const fixture = (name: string) => join(repository, 'test/fixtures/tls', name);

async function serve(t: TestContext, name: string, listener: RequestListener): Promise<string> {
  const [cert, key] = ['pem', 'key'].map((suffix) => readFileSync(fixture(`${name}.${suffix}`)));
  const server = createServer({ cert, key }, listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

for (const [flag, certificate, isTrusted] of [
  ['--use-system-ca', 'two', true],
  ['--use-openssl-ca', 'two', true],
  ['--use-bundled-ca', 'one', true],
  ['--use-bundled-ca', 'two', false],
] as const) {
  const authority = certificate === 'one' ? 'tls.caFile' : "the system's store";
  const title = `with ${flag}, a token endpoint on another port is ${isTrusted ? 'trusted' : 'not trusted'} by ${authority}`;
  // Elsewhere, the system's store is not a file.
  test(title, requires('linux'), async (t) => {
    // The sources process inherits the variables.
    t.mock.property(process, 'env', { ...process.env, NODE_OPTIONS: flag, SSL_CERT_FILE: fixture('two.pem') });
    const http = await serve(t, 'one', ({ headers }, response) => response.end(JSON.stringify(headers.authorization)));
    const url = await serve(t, certificate, (_, response) => response.end('{"access_token":"a"}'));
    const api = { http, budget: '100/1s', proxy: false, tls: { caFile: fixture('one.pem') }, oauth: { ...oauth, url } };
    const { client } = await startSources(t, { api }, [{ code: 1, source: { name: 'api', path: '/', every: '1h' } }]);
    const { texts, reasons } = observe(client, 1);
    await until(() => texts.length > 0 || reasons.some((each) => /SELF_SIGNED/.test(each)), 'the login has ended');
    assert.deepEqual(texts, isTrusted ? ['"Bearer a"'] : []);
  });
}

test('a private API can have a public token endpoint, and a changed key file takes effect', async (t) => {
  const http = await serve(t, 'one', ({ headers }, response) => response.end(JSON.stringify(headers.authorization)));
  const url = await serve(t, 'two', async (request, response) => {
    const [header] = new URLSearchParams((await request.toArray()).join('')).get('assertion')!.split('.');
    response.end(JSON.stringify({ access_token: JSON.parse(Buffer.from(header!, 'base64url').toString()).kid }));
  });
  const file = join(temporaryFolder(t), 'account.json');
  const private_key = pemOf(generateKeyPairSync('ed25519').privateKey);
  const write = (id: string) =>
    writeFileSync(file, JSON.stringify({ private_key, private_key_id: id, client_email: 'a' }));
  write('first');
  // The sources process inherits the variable, and then counts this certificate among the usual authorities.
  process.env.NODE_EXTRA_CA_CERTS = fixture('two.pem');
  const tls = { caFile: fixture('one.pem') };
  const api = { http, budget: '100/1s', proxy: false, tls, oauth: { url, jwt: { key: `\${file:${file}}` } } };
  const { client } = await startSources(t, { api }, [{ code: 1, source: { name: 'api', path: '/', every: '50ms' } }]);
  const seen = observe(client, 1);
  await until(() => seen.texts.includes('"Bearer first"'), 'the first key is used');
  write('second');
  await until(() => seen.texts.includes('"Bearer second"'), 'the second key is used');
});
