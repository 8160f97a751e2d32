import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { findingSubjects } from '../../../../dispatcher/dist/config/production/acknowledgements.js';
import { read } from '../../docs/repository.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { expectLines, linesOf, minimal } from './helpers.js';

const UNSET = `\${TRUNKLINE_TEST_UNSET}`;

interface Problem {
  readonly finding?: string;
  readonly message: string;
}

async function checkText(t: TestContext, text: string, flags = ['--production']) {
  const folder = temporaryFolder(t);
  writeFileSync(join(folder, 'secret'), 's'.repeat(32));
  writeFileSync(join(folder, 'trunkline.json'), text);
  const command = trunklineInProcess(t, ['check', '--json', ...flags, join(folder, 'trunkline.json')]);
  const exit = await command.exited;
  const [{ problems, warnings = [] }] = JSON.parse(command.out) as [Record<'problems' | 'warnings', Problem[]>];
  return { exit, problems, warnings, found: problems.map(({ finding, message }) => finding ?? message) };
}

const check = (t: TestContext, file: object, flags?: string[]) => checkText(t, JSON.stringify(file), flags);

type Options = Record<string, unknown>;

interface File extends Options {
  listen: string[];
  services: [Options, Options, ...Options[]];
  access: Options & { roles: { customer: Options; operator: Options }; jwt: Options };
}

/** Returns a file without findings. */
const ready = (): File => ({
  listen: ['tcp://127.0.0.1:7400'],
  dataDirectory: 'data',
  drain: '20s',
  services: [
    { code: 1, name: 'orders', serves: 'calls', perUser: true, deadline: '20s' },
    { code: 2, name: 'jobs', kind: 'queue', maxDeliveries: 5, deadLetter: 3 },
    { code: 3, name: 'failed', kind: 'queue' },
  ],
  access: {
    roles: {
      customer: {
        subscribe: [1],
      },
      operator: { admin: ['view', 'queues'] },
    },
    jwt: { secret: `\${file:secret}`, roles: ['customer'] },
  },
});

function changed(change: (file: File) => unknown): File {
  const file = ready();
  change(file);
  return file;
}

const clusterWith = (more: object) => ({
  ...{ name: 'shop', node: 'a', nats: ['nats://127.0.0.1:4222'], home: ['a', 'b'], replicas: 3 },
  ...more,
});

const customer = (file: File) => file.access.roles.customer;

function insteadOfPerUser(file: File, options: object): void {
  delete file.services[0].perUser;
  Object.assign(customer(file), options);
}

/** A mistake, its findings, and the option that the first of them names. */
const mistakes: [string, (file: File) => unknown, string[], string][] = [
  [
    'no access section',
    (file) => Reflect.deleteProperty(file, 'access') && delete file.services[0].perUser,
    ['no-authentication'],
    '"access"',
  ],
  ['a secret in the file', (file) => (file.access.jwt.secret = 's'.repeat(32)), ['literal-secret'], 'placeholder'],
  ['a public TCP port', (file) => (file.listen = ['tcp://0.0.0.0:7400']), ['unencrypted'], '"curve"'],
  ['a public WebSocket port', (file) => file.listen.push('ws://[::]:7401'), ['unencrypted'], 'wss://'],
  ['a public HTTP port', (file) => (file.http = '0.0.0.0:7480'), ['unencrypted'], 'http.tls'],
  ['a public AMQP port', (file) => (file.amqp = { address: '0.0.0.0:5672' }), ['unencrypted'], 'amqp.tls'],
  ['customers that can provide', (file) => (customer(file).provide = [1]), ['privileged-role'], '"provide"'],
  ['an anonymous operator', (file) => (file.access.anonymous = 'operator'), ['privileged-role'], 'access.anonymous'],
  ['a default operator', (file) => (file.access.jwt.defaultRole = 'operator'), ['privileged-role'], 'defaultRole'],
  ['a service for any user', (file) => delete file.services[0].perUser, ['any-user'], '"perUser"'],
  [
    'a restriction without claims',
    (file) => insteadOfPerUser(file, { restrict: { 1: 'params.user != ""' } }),
    ['any-user'],
    '"restrict"',
  ],
  [
    'a call that only a filter separates',
    (file) => insteadOfPerUser(file, { filter: 'tag == claims.sub' }),
    ['any-user'],
    '"restrict"',
  ],
  ['a queue for any user', (file) => Object.assign(customer(file), { consume: [2] }), ['any-user'], '"filter"'],
  ['customers that can publish', (file) => (customer(file).publish = [2]), ['writing-role'], '"publish"'],
  ['customers that can invalidate', (file) => (customer(file).invalidate = [1]), ['writing-role'], '"invalidate"'],
  [
    "a relay's token in the file",
    (file) =>
      file.services.push({
        code: 4,
        providers: [{ address: 'tcp://127.0.0.1:1', kind: 'dispatcher', token: 't'.repeat(32) }],
      }),
    ['literal-secret'],
    'placeholder',
  ],
  ['no limit of attempts', (file) => (file.services[1].maxDeliveries = 0), ['endless-retries'], '"maxDeliveries"'],
  [
    "another team's dead letters",
    (file) => (file.access.roles.operator.adminQueues = [3]),
    ['shared-dead-letters'],
    '"deadLetter"',
  ],
  ['a deadline above drain', (file) => (file.drain = '19s'), ['short-drain'], '"drain"'],
  [
    'an open cluster on NATS without a password',
    (file) => Object.assign(file, { access: undefined, services: [], cluster: clusterWith({ nats: ['tls://n1'] }) }),
    ['no-authentication', 'open-nats'],
    '"access"',
  ],
  [
    'a single home',
    (file) => (file.cluster = clusterWith({ home: 'a', replicas: 1 })),
    ['single-home'],
    '"cluster.home"',
  ],
  ['a log on one server', (file) => (file.cluster = clusterWith({ replicas: 1 })), ['single-replica'], '"replicas"'],
];

test('a file without findings passes', async (t) => {
  const restricted = (file: File) => insteadOfPerUser(file, { restrict: { 1: 'params.user == claims.sub' } });
  for (const file of [ready(), changed(restricted)]) {
    const { exit, problems, warnings } = await check(t, file);
    assert.deepEqual([exit, problems, warnings], [0, [], []]);
  }
});

for (const [what, change, expected, option] of mistakes) {
  test(`check --production finds ${what}, until the file acknowledges it`, async (t) => {
    const file = changed(change);
    const { exit, found, problems } = await check(t, file);
    assert.deepEqual([exit, found], [2, expected]);
    assert.ok(problems[0]!.message.includes(option), problems[0]!.message);
    assert.equal((await check(t, file, [])).exit, 0);
    const acknowledge = problems.map(({ message }) => JSON.parse(/or add (\{.*\}) to/.exec(message)![1]!));
    assert.deepEqual((await check(t, { ...file, acknowledge })).found, []);
  });
}

test('every finding is tested and documented', () => {
  const names = Object.keys(findingSubjects);
  assert.deepEqual(new Set(mistakes.flatMap(([, , found]) => found)), new Set(names));
  assert.deepEqual(
    [...read('docs/deployment.md').matchAll(/^\| `([a-z-]+)` /gm)].map(([, name]) => name),
    names,
  );
});

test('an acknowledgement covers only what it names', async (t) => {
  const file = changed((file) => {
    file.services.push({ code: 4, name: 'prices' }, { code: '10-19', name: 'accounts' });
    customer(file).subscribe = 'all';
    file.acknowledge = [
      { finding: 'any-user', service: 'prices' },
      { finding: 'any-user', service: 'acounts' },
    ];
  });
  const { problems, warnings } = await check(t, file);
  expectLines(
    problems.map(({ message }) => message),
    [/can request "accounts" for any user/],
  );
  expectLines(
    warnings.map(({ message }) => message),
    [/this accepts nothing/],
  );
});

test('an acknowledgement of a removed finding is removable, and a misspelt one is an error', async (t) => {
  const acknowledge = [
    { finding: 'claimable-role', role: 'gone' },
    { finding: 'dropped-jobs', service: 'jobs' },
    { finding: 'no-token-expiry' },
    { finding: 'any-group', role: 'customer' },
    { finding: 'unlimited-role', role: 'customer' },
    { finding: 'large-params', service: 1 },
  ];
  for (const flags of [[], ['--production']]) {
    const { exit, warnings } = await check(t, { ...ready(), acknowledge }, flags);
    assert.deepEqual(
      [exit, ...warnings.map(({ message }) => message)],
      [
        0,
        ...acknowledge.map(({ finding }) => `the finding "${finding}" has been removed, so you can delete this entry`),
      ],
    );
  }
  expectLines(linesOf({ ...minimal, acknowledge: [{ finding: 'any-usr', role: 'a' }] }), [/did you mean "any-user"/]);
});

test('an acknowledgement names exactly one subject', () => {
  for (const each of [
    { finding: 'any-user' },
    { finding: 'any-user', role: 'a', service: 'b' },
    { finding: 'unencrypted', role: 'a' },
    { finding: 'literal-secret', role: 'a' },
  ])
    expectLines(linesOf({ ...minimal, acknowledge: [each] }), [/an acknowledgement of .* names/]);
});

test('the findings are the same in a shell without the secrets', async (t) => {
  const file = changed((file) => {
    file.access.jwt.secret = UNSET;
    file.sources = {
      api: { http: UNSET, budget: '1/1s' },
      feed: { websocket: UNSET },
    };
    file.drain = '1s';
  });
  assert.deepEqual((await check(t, file, ['--production', '--without-secrets'])).found, ['short-drain']);
});

test('the shipped production files pass, and acknowledge only encryption and the home of a single machine', async (t) => {
  const [, manifest] = /trunkline\.json: \|\n(.*?)\n---/s.exec(read('deploy/kubernetes.yaml'))!;
  const variables = {
    POD_NAME: 'trunkline-0',
    TRUNKLINE_NODE: 'node1',
    TRUNKLINE_INSTANCE: '01',
    STATE_DIRECTORY: 'state',
  };
  Object.assign(process.env, variables);
  t.after(() => {
    for (const name of Object.keys(variables)) delete process.env[name];
  });
  const files = ['trunkline.json', 'cluster/trunkline.json', 'cores/node.json'].map((name) => read(`deploy/${name}`));
  for (const text of [manifest!, ...files]) {
    const { exit, found } = await checkText(t, text, ['--production', '--without-secrets']);
    assert.deepEqual([exit, found], [0, []]);
    const allowed = text === files.at(-1) ? 'single-home' : 'unencrypted';
    for (const { finding } of JSON.parse(text).acknowledge ?? []) assert.equal(finding, allowed);
  }
});

const node = (cluster: object, more: object = {}) => ({ ...ready(), cluster: clusterWith(cluster), ...more });
const LOGIN = `trunkline:\${file:secret}@`;

test('NATS on another machine has the findings of a listener', async (t) => {
  const found = async (...nats: string[]) => (await check(t, node({ nats }))).found;
  assert.deepEqual(await found('nats://127.0.0.1:4222', 'nats://[::1]:4222', 'nats://localhost'), []);
  assert.deepEqual(await found(`tls://${LOGIN}n1`, `nats://${LOGIN}n2`), []);
  assert.deepEqual(await found(`nats://${LOGIN}127.0.0.1`, `nats://${LOGIN}n2`), ['unencrypted']);
  for (const url of ['tls://trunkline:written@n1', 'tls://written@n1', `tls://trunkline:written@\${file:secret}`])
    assert.deepEqual(await found(url), ['literal-secret'], url);
  const acknowledge = [{ finding: 'unencrypted', listener: 'nats' }];
  const { exit, warnings } = await check(t, node({ nats: [`nats://${LOGIN}n1`] }, { acknowledge }));
  assert.deepEqual([exit, warnings], [0, []]);
});

test('a node with authentication needs credentials for NATS on another machine', async (t) => {
  const nats = ['tls://n1:4222'];
  assert.match((await check(t, node({ nats }), [])).found.join(), /NATS_PASSWORD.*add \{"finding":"open-nats"\}/);
  assert.equal((await check(t, node({ nats }, { acknowledge: [{ finding: 'open-nats' }] }))).exit, 0);
  assert.equal((await check(t, node({ nats, credentialsFile: 'secret' }))).exit, 0);
});

test('a node with CURVE needs TLS for NATS on another machine', async (t) => {
  const keys = join(temporaryFolder(t), 'dispatcher');
  assert.equal(await trunklineInProcess(t, ['keygen', '--out', keys]).exited, 0);
  const curve = { publicKeyFile: `${keys}.public`, secretKeyFile: `${keys}.secret` };
  const plain = { nats: [`nats://${LOGIN}n1`] };
  assert.match((await check(t, node(plain, { curve }), [])).found.join(), /"curve" does not cover: use tls:/);
  const acknowledge = [{ finding: 'unencrypted', listener: 'nats' }];
  assert.equal((await check(t, node(plain, { curve, acknowledge }), [])).exit, 0);
  assert.equal((await check(t, node({ nats: [`tls://${LOGIN}n1`] }, { curve }), [])).exit, 0);
});

test('a list of one home, and a queue with its own home, are single homes', async (t) => {
  assert.deepEqual((await check(t, node({ home: ['a'] }))).found, ['single-home']);
  const placed = node({});
  placed.services.push({ code: 77, kind: 'queue', home: 'c', maxDeliveries: 3 });
  assert.deepEqual((await check(t, placed)).found, ['single-home']);
});
