import assert from 'node:assert/strict';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { checkFiles, diffConfigurations, formatChecks, readConfiguration } from '@trunkline/dispatcher/internal';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { expectLines, linesOf, minimal, parse } from './helpers.js';

const fixtures = new URL('../../../fixtures/tls/', import.meta.url);
const local = 'ws://127.0.0.1:7401';

test('accepts WebSocket listen addresses alongside others, optionally with allowed origins', () => {
  const entry = { address: local, origins: ['https://app.example.com', 'http://localhost:3000'] };
  const { listen } = parse({ ...minimal, listen: ['tcp://127.0.0.1:7400', 'ipc:///run/x', entry] });
  assert.deepEqual(listen, [{ address: 'tcp://127.0.0.1:7400' }, { address: 'ipc:///run/x' }, entry]);
  expectLines(linesOf({ ...minimal, listen: ['tcp://127.0.0.1:7400', 'ws://localhost:7400'] }), [
    /this address is already used/,
  ]);
});

test('origins must be in canonical form and are allowed only on WebSocket addresses', () => {
  const origins = ['https://app.example.com/', 'app.example.com', '*', 'HTTPS://app.example.com', 'https://a.b:443'];
  expectLines(
    linesOf({ ...minimal, listen: [{ address: local, origins }] }),
    origins.map(
      (_, index) => new RegExp(`listen\\[0\\]\\.origins\\[${index}\\]: must be an origin as browsers send it`),
    ),
  );
  expectLines(linesOf({ ...minimal, listen: [{ address: 'tcp://127.0.0.1:7400', origins: ['http://a.b'] }] }), [
    /origins: this option applies only to ws:\/\/ and wss:\/\/ addresses/,
  ]);
});

test('a WebSocket listener requires authentication if it is not on loopback or "curve" is set', () => {
  const far = { ...minimal, listen: ['ws://*:7401'] };
  expectLines(linesOf(far), [/listen\[0\]: other machines can reach this address .*: set "access" or "tokens"/]);
  assert.deepEqual(linesOf({ ...far, tokens: ['secret'] }), []);
  const curve = { publicKeyFile: 'a', secretKeyFile: 'b' };
  assert.ok(linesOf({ ...minimal, listen: [local], curve }).some((line) => /"curve" does not protect/.test(line)));
  assert.ok(!linesOf({ ...minimal, listen: [local], curve, tokens: ['x'] }).some((line) => /protect/.test(line)));
});

test('reads and validates certificates relative to the configuration, and renews them on reload', async (context) => {
  const folder = temporaryFolder(context);
  const file = join(folder, 'trunkline.json');
  const put = (from: string, to: string) => copyFileSync(new URL(from, fixtures), join(folder, to));
  const entry = { address: 'wss://127.0.0.1:7443', certificateFile: 'site.pem', keyFile: 'site.key' };
  const write = (listen: unknown) => writeFileSync(file, JSON.stringify({ ...minimal, listen: [listen] }));
  const read = async () => (await readConfiguration(file)).configuration;
  const problems = async () =>
    read().then(
      () => [],
      ({ problems }) => problems.map(({ path, message }: Record<string, string>) => `${path}: ${message}`),
    );

  write(entry);
  put('one.pem', 'site.pem');
  put('one.key', 'site.key');
  const first = await read();
  assert.match(first.listen[0]!.tls!.certificate, /BEGIN CERTIFICATE/);
  put('two.pem', 'site.pem');
  expectLines(await problems(), [/keyFile: the private key does not match the certificate/]);
  put('two.key', 'site.key');
  const { live, restart } = diffConfigurations(first, await read());
  assert.deepEqual([live, restart], [['listen.certificateFile'], []]);

  put('two.key', 'site.pem');
  put('two.pem', 'site.key');
  expectLines(await problems(), [
    /certificateFile: the file contains no PEM certificate/,
    /keyFile: the file contains no PEM private key/,
  ]);
  write({ ...entry, certificateFile: 'gone.pem' });
  put('one.key', 'site.key');
  expectLines(await problems(), [/certificateFile: .*gone.pem: the file does not exist/]);
  write('wss://127.0.0.1:7443');
  expectLines(await problems(), [/requires "certificateFile"/, /requires "keyFile"/]);
  write({ ...entry, address: 'ws://127.0.0.1:7443' });
  put('one.pem', 'site.pem');
  expectLines(await problems(), [
    /certificateFile: this option applies only to wss/,
    /keyFile: this option applies only to wss/,
  ]);
});

test('a TCP listener that other machines can reach requires credentials, or an allowlist with CURVE', async (t) => {
  const folder = temporaryFolder(t);
  const { publicKey, secretKey } = curveKeyPair();
  writeFileSync(join(folder, 'public'), publicKey);
  writeFileSync(join(folder, 'secret'), secretKey, { mode: 0o600 });
  const linesWith = async (more: object) => {
    const file = join(folder, 'trunkline.json');
    writeFileSync(file, JSON.stringify({ ...minimal, ...more }));
    const checked = await checkFiles([file]);
    assert.equal(checked[0]!.problems.length, formatChecks(checked).length, 'each line is an error');
    return formatChecks(checked);
  };
  const curve = { publicKeyFile: 'public', secretKeyFile: 'secret' };
  for (const host of ['*', '0.0.0.0', '[::]', '192.0.2.1', 'bus.example']) {
    const listen = ['tcp://127.0.0.1:7400', `tcp://${host}:7401`];
    expectLines(await linesWith({ listen, tokens: [] }), [
      /listen\[1\]: other machines .*"tokens": \["\$\{TRUNKLINE_TOKEN\}"\]/,
    ]);
    for (const tokens of [[], ['a']])
      expectLines(await linesWith({ listen, curve, tokens }), [/listen\[1\]: other machines .*"allowedKeysFile"/]);
    for (const fine of [
      { tokens: ['a'] },
      { access: { roles: { visitor: { subscribe: 'all' } }, anonymous: 'visitor' } },
      { curve: { ...curve, allowedKeysFile: 'public' } },
    ])
      assert.deepEqual(await linesWith({ listen, ...fine }), []);
  }
  for (const more of [{}, { curve }])
    assert.deepEqual(await linesWith({ listen: ['tcp://localhost:1', 'ipc:///run/x'], ...more }), []);
});
