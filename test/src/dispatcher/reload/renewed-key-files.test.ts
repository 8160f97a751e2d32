import assert from 'node:assert/strict';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { connect } from 'node:tls';
import { SignJWT } from 'jose';
import { WebSocket } from 'ws';
import { adminHeaders } from '../../support/admin-token.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository } from '../../support/command.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const fixture = (name: string) => readFileSync(join(repository, 'test/fixtures/tls', name), 'utf8');
const ca = [fixture('one.pem'), fixture('two.pem')];
const trusting = { ca, checkServerIdentity: () => undefined, agent: false };

/** Starts a dispatcher whose three TLS listeners use `tls.pem` and `tls.key` in a folder. */
async function start(t: TestContext, path: string, more: object = {}) {
  const tls = { certificateFile: join(path, 'tls.pem'), keyFile: join(path, 'tls.key') };
  const local = await InProcessDaemon.start(t, [], {
    listen: [{ address: 'wss://127.0.0.1:0', ...tls }],
    http: { address: '127.0.0.1:0', tls },
    amqp: { address: '127.0.0.1:0', tls: { address: 'localhost:0', ...tls } },
    ...more,
  });
  const { httpAddress, amqpAddresses } = local.dispatcher;
  const subjects = async () =>
    (await Promise.all([local.address, httpAddress!, amqpAddresses[1]!].map(subjectAt))).join();
  const request = async (url: string, headers: object = adminHeaders(httpAddress!)) =>
    (
      (await once(get(httpAddress + url, { ...trusting, headers: { ...headers } }), 'response')) as [IncomingMessage]
    )[0];
  const warnings = () => local.logged.flatMap(({ problems = [] }) => problems as string[]).join('\n');
  return { local, subjects, request, warnings };
}

async function subjectAt(address: string): Promise<unknown> {
  const socket = connect({ host: '127.0.0.1', port: Number(new URL(address).port), ...trusting });
  await once(socket, 'secureConnect');
  const { subject } = socket.getPeerCertificate();
  socket.destroy();
  return subject.CN;
}

function writePair(path: string, name: 'one' | 'two'): string {
  mkdirSync(path, { recursive: true });
  for (const kind of ['pem', 'key']) writeFileSync(join(path, `tls.${kind}`), fixture(`${name}.${kind}`));
  return path;
}

const OLD = 'localhost,localhost,localhost';
const NEW = 'renewed,renewed,renewed';

test('a certificate that is replaced before its key is used on every listener once the key follows', async (t) => {
  const path = writePair(temporaryFolder(t), 'one');
  const { local, subjects, request, warnings } = await start(t, path);
  const page = new WebSocket(`${local.dispatcher.httpAddress}/trunkline`, 'trunkline.1', { ca });
  t.after(() => page.terminate());
  await once(page, 'open');
  assert.doesNotMatch(await text(await request('/api/configuration')), /PRIVATE KEY/);
  local.write('{ an edit that nobody has reloaded');

  writeFileSync(join(path, 'tls.pem'), fixture('two.pem'));
  await until(() => /does not match the certificate/.test(warnings()), 'the mismatch is logged');
  assert.equal(await subjects(), OLD);
  writeFileSync(join(path, 'tls.key'), fixture('two.key'));
  await until(async () => (await subjects()) === NEW, 'the listeners use the new certificate');
  assert.equal(page.readyState, page.OPEN);

  const expiry = Date.parse(new X509Certificate(fixture('two.pem')).validTo) / 1000;
  assert.deepEqual(
    (await text(await request('/metrics'))).match(/^trunkline_certificate.*/gm),
    ['http', 'amqps', 'wss://127.0.0.1:0'].map(
      (usage) => `trunkline_certificate_expiry_timestamp_seconds{usage="${usage}",subject="CN=renewed"} ${expiry}`,
    ),
  );
});

test('follows a swapped symbolic link, as in a Kubernetes secret volume', async (t) => {
  const path = temporaryFolder(t);
  symlinkSync(writePair(join(path, '..1'), 'one'), join(path, '..data'));
  for (const name of ['tls.pem', 'tls.key']) symlinkSync(join('..data', name), join(path, name));
  const { subjects } = await start(t, path);
  symlinkSync(writePair(join(path, '..2'), 'two'), join(path, '..new'));
  renameSync(join(path, '..new'), join(path, '..data'));
  rmSync(join(path, '..1'), { recursive: true });
  await until(async () => (await subjects()) === NEW, 'the listeners use the new certificate');
});

test('a damaged chain and a missing key do not hold back a new JWT key', async (t) => {
  const path = writePair(temporaryFolder(t), 'one');
  const keysFile = join(path, 'jwt.pem');
  const writeKey = async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519');
    writeFileSync(keysFile, publicKey.export({ type: 'spki', format: 'pem' }));
    const token = new SignJWT({ role: 'viewer' }).setProtectedHeader({ alg: 'EdDSA' }).setExpirationTime('1h');
    return { authorization: `Bearer ${await token.sign(privateKey)}` };
  };
  const first = await writeKey();
  const access = {
    roles: { viewer: { admin: ['view'] } },
    jwt: { algorithms: ['EdDSA'], keysFile, audience: false, roles: ['viewer'] },
  };
  const { subjects, request, warnings } = await start(t, path, { access });
  const status = async (headers: object) => (await request('/api/status', headers)).resume().statusCode;
  assert.equal(await status(first), 200);

  writeFileSync(join(path, 'tls.pem'), fixture('one.pem') + fixture('two.pem').slice(0, 200));
  rmSync(join(path, 'tls.key'));
  const second = await writeKey();
  await until(async () => (await status(second)) === 200, 'the new key is accepted');
  assert.equal(await status(first), 401);
  assert.match(warnings(), /tls\.key/);
  assert.match(warnings(), /chain cannot be used/);
  assert.equal(await subjects(), OLD);
});

test('a token that is read from a file changes with the file', async (t) => {
  const file = join(temporaryFolder(t), 'token');
  writeFileSync(file, 'first-token\n');
  const local = await InProcessDaemon.start(t, [], { tokens: [`\${file:${file}}`] });
  writeFileSync(file, 'second-token\n');
  await until(() => local.dispatcher.configuration.tokens.join() === 'second-token', 'the new token is in use');
  assert.doesNotMatch(JSON.stringify(local.logged), /(first|second)-token/);
});
