// Checks that depend on the machine and its files.
import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { credsAuthenticator, nkeys } from '@nats-io/transport-node';
import { readCredentials } from '../../../../dispatcher/dist/cluster/nats/credentials.js';
import { checkFiles } from '../../../../dispatcher/dist/config/check.js';
import { temporaryFolder } from '../../support/cli-daemon.js';

async function warningsOf(folder: string, settings: object): Promise<string> {
  const file = join(folder, 'trunkline.json');
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:7000'], services: [{ code: 1 }], ...settings }));
  const { problems, warnings = [] } = (await checkFiles([file]))[0]!;
  assert.deepEqual(problems, []);
  return warnings.map(({ path, message }) => `${path}: ${message}`).join('\n');
}

test('a memory limit above the available memory is a warning', async (t) => {
  const folder = temporaryFolder(t);
  assert.match(await warningsOf(folder, { memory: { limit: '1000GiB' } }), /^\$\.memory\.limit: exceeds the \d+ MiB/);
  assert.equal(await warningsOf(folder, { memory: { limit: '256MiB' } }), '');
});

test('check warns about a missing import of a handler, and does not run the module', async (t) => {
  const folder = temporaryFolder(t);
  const settings = { modules: { sendHandlers: { mine: { path: "it's #1.mjs" } } } };
  writeFileSync(join(folder, "it's #1.mjs"), "import './helper.mjs'; export default () => ({});");
  writeFileSync(join(folder, 'helper.mjs'), "import 'not-installed';");
  assert.match(await warningsOf(folder, settings), /module mine cannot be loaded: Cannot find package 'not-installed'/);
  writeFileSync(join(folder, 'helper.mjs'), "import fs from 'node:fs'; fs.mkdirSync(new URL('ran', import.meta.url));");
  assert.equal(await warningsOf(folder, settings), '');
  assert.equal(existsSync(join(folder, 'ran')), false);
});

test('NATS credentials may have a byte order mark, CRLF and no final newline', (t) => {
  const file = join(temporaryFolder(t), 'user.creds');
  const user = nkeys.createUser();
  const block = (name: string, value: string) => `-----BEGIN ${name}-----\r\n${value}\r\n------END ${name}------`;
  const text = `\ufeff${block('NATS USER JWT', 'a.b.c')}\r\n${block('USER NKEY SEED', Buffer.from(user.getSeed()).toString())}`;
  const authenticate = credsAuthenticator(() => readCredentials(file));
  writeFileSync(file, text);
  assert.deepEqual(authenticate(), { jwt: 'a.b.c', nkey: user.getPublicKey(), sig: '' });
  writeFileSync(file, text, 'utf16le');
  assert.throws(authenticate, /user\.creds: the file is UTF-16/);
});
