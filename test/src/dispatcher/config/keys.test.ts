import assert from 'node:assert/strict';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import {
  checkFiles,
  diffConfigurations,
  formatChecks,
  keptCurve,
  parseConfiguration,
  readConfiguration,
} from '@trunkline/dispatcher/internal';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { writeKeys } from '../../support/keys.js';
import { expectLines, linesOf, minimal, parse } from './helpers.js';

const own = curveKeyPair();
const [one, two] = [curveKeyPair().publicKey, curveKeyPair().publicKey];

class Files {
  readonly folder: string;
  readonly file: string;

  constructor(context: TestContext) {
    this.folder = temporaryFolder(context);
    this.file = join(this.folder, 'trunkline.json');
    writeKeys(this.folder, { own, allowed: [one, two] });
    this.write();
  }

  write(curve: object | undefined = {}, more: object = {}): void {
    const names = {
      publicKeyFile: 'dispatcher.public',
      secretKeyFile: './dispatcher.secret',
      allowedKeysFile: 'allowed.keys',
    };
    writeFileSync(this.file, JSON.stringify({ ...minimal, curve: { ...names, ...curve }, ...more }));
  }

  put(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text);
  }

  async lines(): Promise<string[]> {
    const [{ problems } = { problems: [] }] = await checkFiles([this.file]);
    assert.ok(!JSON.stringify(problems).includes(own.secretKey), 'problems do not reveal the secret key');
    return problems.map(({ path, message }) => `${path}: ${message.replaceAll(this.folder, '.')}`);
  }
}

test('reads key files relative to the configuration, with an optional allowlist', async (context) => {
  const files = new Files(context);
  const curve = async () => (await readConfiguration(files.file)).configuration.curve;
  assert.deepEqual(await curve(), { ...own, allowedKeys: [one, two] });
  files.write({ allowedKeysFile: undefined });
  assert.deepEqual(await curve(), { ...own });
  assert.equal(parse(minimal).curve, undefined);
});

test('reports all invalid key files at once, each at its configuration key', async (context) => {
  const files = new Files(context);
  rmSync(join(files.folder, 'dispatcher.public'));
  files.put('dispatcher.secret', `${own.secretKey}0\n`);
  files.put('allowed.keys', `${one}\n\nnonsense\n`);
  expectLines(await files.lines(), [
    '$.curve.publicKeyFile: ./dispatcher.public: the file does not exist',
    '$.curve.secretKeyFile: ./dispatcher.secret: line 1: expected a key of 40 characters (Z85)',
    '$.curve.allowedKeysFile: ./allowed.keys: line 3: expected a key of 40 characters (Z85)',
  ]);
});

test('rejects a directory, an empty allowlist, non-UTF-8 text and a wrong number of keys', async (context) => {
  const files = new Files(context);
  mkdirSync(join(files.folder, 'folder'));
  files.write({ publicKeyFile: 'folder' });
  expectLines(await files.lines(), ['$.curve.publicKeyFile: ./folder: the path is a directory, not a file']);
  files.write();
  files.put('allowed.keys', '# nobody yet\n');
  expectLines(await files.lines(), ['$.curve.allowedKeysFile: the file contains no keys, so no client could connect']);
  writeFileSync(join(files.folder, 'allowed.keys'), Uint8Array.of(0xff, 0xfe, 0x30, 0));
  expectLines(await files.lines(), [/allowedKeysFile: .*UTF-16/]);
  writeKeys(files.folder, { own, allowed: [one] });
  files.put('dispatcher.public', `${own.publicKey}\n${one}\n`);
  files.put('dispatcher.secret', '');
  expectLines(await files.lines(), [
    '$.curve.publicKeyFile: ./dispatcher.public: line 1: the file has 2 keys instead of one',
    '$.curve.secretKeyFile: ./dispatcher.secret: line 1: the file has 0 keys instead of one',
  ]);
});

test('rejects a secret key that does not match the public key', async (context) => {
  const files = new Files(context);
  files.put('dispatcher.public', `${one}\n`);
  expectLines(await files.lines(), ['$.curve.secretKeyFile: the secret key does not match the public key']);
});

test('includes the reason why a key file cannot be read', () => {
  const readKeyFile = () => {
    throw new Error('the file cannot be read (permission denied)');
  };
  const bytes = new TextEncoder().encode(
    JSON.stringify({ ...minimal, curve: { publicKeyFile: 'a', secretKeyFile: 'b' } }),
  );
  assert.throws(
    () => parseConfiguration(bytes, { baseDirectory: '/keys', readKeyFile }),
    /\$\.curve\.publicKeyFile: \/keys\/a: the file cannot be read \(permission denied\)/,
  );
});

test('rejects a configuration with key files if no readKeyFile option is given', () => {
  const curve = { publicKeyFile: 'a', secretKeyFile: 'b' };
  expectLines(linesOf({ ...minimal, curve }), [
    '$.curve.publicKeyFile: /etc/trunkline/a: key files cannot be read without the readKeyFile option',
    '$.curve.secretKeyFile: /etc/trunkline/b: key files cannot be read without the readKeyFile option',
  ]);
  expectLines(linesOf({ ...minimal, curve: { publicKeyFile: 'a' } }), [
    '$.curve: the required key "secretKeyFile" is missing',
    /without the readKeyFile option/,
  ]);
});

const first = 'tcp://127.0.0.1:7501';
const second = 'tcp://127.0.0.1:7502';

test('accepts provider addresses with and without a server key', async (context) => {
  const files = new Files(context);
  const services = [
    { code: 1, providers: [{ address: first, serverKey: one }, second] },
    { code: 2, providers: [first, { address: second }] },
  ];
  files.write({}, { services });
  const { configuration } = await readConfiguration(files.file);
  assert.deepEqual(
    configuration.services.map(({ providers }) => providers),
    [
      [first, second],
      [first, second],
    ],
  );
  assert.deepEqual(configuration.serverKeys, { [first]: one });
});

test("rejects a provider's server key if it is malformed, conflicting or used without curve", async (context) => {
  const files = new Files(context);
  files.write(
    {},
    {
      defaults: { providers: [{ address: first, serverKey: one }] },
      services: [
        { code: 1, providers: [{ address: first, serverKey: two }] },
        { code: 2, providers: [{ address: second, serverKey: 'short' }] },
        { code: 3, providers: [second, { address: second, serverKey: two }] },
        { code: 4, providers: [{ serverKey: one }, { address: 'tcp://x', key: one }] },
      ],
    },
  );
  expectLines(await files.lines(), [
    '$.services[0].providers[0].serverKey: this address has a different server key at $.defaults.providers[0].serverKey (line 1)',
    '$.services[1].providers[0].serverKey: must be a public key of 40 characters (Z85)',
    '$.services[2].providers[1].address: duplicate address; first defined at $.services[2].providers[0] (line 1)',
    '$.services[2].providers[1].serverKey: this address has a different server key at $.services[1].providers[0].serverKey (line 1)',
    '$.services[3].providers[0]: the required key "address" is missing',
    /services\[3\]\.providers\[1\]\.address: .*invalid/,
    /services\[3\]\.providers\[1\]\.key: unknown key/,
  ]);
  expectLines(linesOf({ ...minimal, services: [{ code: 1, providers: [{ address: first, serverKey: one }] }] }), [
    '$.services[0].providers[0].serverKey: a server key requires the "curve" section with the dispatcher\'s own key pair',
  ]);
});

test('the token must be a non-empty string, and errors do not reveal its value', () => {
  assert.equal(parse({ ...minimal, token: 'secret' }).token, 'secret');
  assert.equal(parse(minimal).token, '');
  for (const token of ['', 5]) expectLines(linesOf({ ...minimal, token }), ['$.token: must be a string']);
});

test('a reload applies the allowlist and tokens, while a new key pair or toggling CURVE needs a restart', () => {
  const bare = parse(minimal);
  const base = { ...bare, curve: { ...own, allowedKeys: [one, two] } };
  const fresh = curveKeyPair();
  const diff = (curve: typeof base.curve | undefined | object, more: object = {}) => {
    const { live, restart, unchanged } = diffConfigurations(base, { ...base, curve, ...more } as typeof base);
    return { live, restart, unchanged };
  };
  assert.deepEqual(diff({ ...own, allowedKeys: [two, one, one] }), { live: [], restart: [], unchanged: true });
  assert.deepEqual(diff({ ...own, allowedKeys: [two] }).live, ['curve.allowedKeysFile']);
  assert.deepEqual(diff({ ...fresh, allowedKeys: [two] }).restart, ['curve.publicKeyFile', 'curve.secretKeyFile']);
  assert.deepEqual(diff({ ...own }).restart, ['curve.allowedKeysFile']);
  assert.deepEqual(diff(undefined).restart, ['curve']);
  assert.deepEqual(diffConfigurations(bare, base).restart, ['curve']);
  assert.deepEqual(diff(base.curve, { token: 'x', serverKeys: { [first]: one } }).live, ['token', 'serverKey']);

  assert.deepEqual(keptCurve(base.curve, { ...fresh, allowedKeys: [two] }), { ...own, allowedKeys: [two] });
  assert.deepEqual(keptCurve(base.curve, { ...own }), base.curve);
  assert.deepEqual(keptCurve(base.curve, undefined), base.curve);
  assert.equal(keptCurve(undefined, base.curve), undefined);
});

test('an access key requires "curve" and an existing role, and warns if it is not on the allowlist', async (context) => {
  const files = new Files(context);
  const roles = { viewer: { subscribe: 'all' } };
  const entry = { name: 'a', key: one, role: 'viewer' };
  const lines = async (...keys: object[]) => {
    files.write({}, { access: { roles, keys } });
    return files.lines();
  };
  assert.deepEqual(await lines(entry, { ...entry, key: two }), []);
  expectLines(await lines(entry, { ...entry, name: 'b' }, { ...entry, key: 'short', role: 'vewer' }), [
    '$.access.keys[1].key: duplicate key; first defined at $.access.keys[0].key (line 1)',
    '$.access.keys[2].key: must be a public key of 40 characters (Z85)',
    '$.access.keys[2].role: unknown role "vewer"; did you mean "viewer"?',
  ]);
  await lines({ ...entry, key: own.publicKey });
  assert.deepEqual(
    formatChecks(await checkFiles([files.file])).map((line) => line.replace(/^.*?: /, '')),
    ['$.access.keys[0].key: warning: this key cannot connect because it is not listed in "curve.allowedKeysFile"'],
  );
  expectLines(linesOf({ ...minimal, access: { roles, keys: [entry] } }), [
    '$.access.keys: client keys require the "curve" section',
  ]);
});
