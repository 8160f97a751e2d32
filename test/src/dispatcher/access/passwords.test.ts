import assert from 'node:assert/strict';
import { createHash, randomBytes, scryptSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { hashPassword } from '@trunkline/dispatcher/internal';
import { connect } from '@trunkline/subscriber';
import amqp from 'amqplib';
import { PasswordChecker } from '../../../../dispatcher/dist/access/credentials/password-checker.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { trunkline } from '../../support/command.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { configure } from '../../support/memory-dispatcher.js';
import { until } from '../../support/wait.js';

const PASSWORD = 'pässword 1';
/** Hashes of `PASSWORD`, computed by RabbitMQ 3.13.7. */
const hashes = {
  sha256: 'xVYGvHLkkemlnpmQZzQMdvTBO0NUmpd/3aAa4bZYzjvFVmyj',
  sha512: '/Edf5wNxu08tQqas6XTIJadacRPL5G4E+ORaU9/Q+kPlA92eciFwOp0hUIccQd7CYc8DTFj3YVxpJ6PxN4p+1mTf4Iw=',
  md5: 'VT9/95kdgPIz2qevfTYjgI9Bveo=',
};
const roles = { worker: { amqp: 'all', admin: ['view', 'reload'] }, reader: { amqp: 'all' } };
const user = (name: string, passwordHash: string, more = {}) => ({ name, passwordHash, role: 'worker', ...more });

/** The pause after a wrong password grows with the cost of its hash, and could outlast the AMQP handshake. */
function quickScrypt(password: string): string {
  const salt = randomBytes(16);
  const parts = [salt, scryptSync(password, salt, 32, { N: 16, r: 1, p: 1 })];
  return `$scrypt$ln=4,r=1,p=1$${parts.map((part) => part.toString('base64').replace(/=+$/, '')).join('$')}`;
}

async function start(t: TestContext, access: object) {
  const local = await InProcessDaemon.start(t, [], { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' }, access });
  const { httpAddress, amqpAddresses } = local.dispatcher;
  const logIn = async (username: string, password = PASSWORD) => {
    const port = Number(new URL(amqpAddresses[0]!).port);
    const connection = await amqp.connect({ hostname: '127.0.0.1', port, username, password });
    return connection.on('error', () => {});
  };
  const manage = async (name: string, password = PASSWORD, more = {}) => {
    const headers = { authorization: `Basic ${Buffer.from(`${name}:${password}`).toString('base64')}`, ...more };
    return (await fetch(`${httpAddress}/api/whoami`, { headers })).status;
  };
  const reload = (changed: object) => {
    local.write({ ...JSON.parse(readFileSync(local.file, 'utf8')), access: changed });
    return local.daemon.reloadOrThrow();
  };
  return { local, logIn, manage, reload };
}

test("accepts RabbitMQ's hashes and a hash from trunkline password, for AMQP and the management API", async (t) => {
  const command = trunkline(t, ['password', 'worker', '--name', 'scrypt'], { input: `${PASSWORD}\n` });
  assert.equal(await command.exited, 0, command.err);
  const users = [...Object.entries(hashes).map(([name, hash]) => user(name, hash)), JSON.parse(command.out)];
  const { local, logIn, manage } = await start(t, { roles, users });
  for (const { name } of users) {
    await (await logIn(name)).close();
    await assert.rejects(logIn(name, 'wrong'), /403/, name);
    assert.deepEqual([await manage(name), await manage(name, 'wrong'), await manage(name, '')], [200, 401, 401], name);
  }
  await assert.rejects(logIn('stranger'), /403/);
  await assert.rejects(connect(local.address, { ...quiet, token: PASSWORD }), { code: 'UNAUTHENTICATED' });
  assert.ok(local.logged.some(({ reason }) => reason === 'the password is wrong'));
  assert.ok(!JSON.stringify(local.logged).includes(PASSWORD));
});

test("a changed password ends only that user's connections, although another user had the same password", async (t) => {
  const slow = quickScrypt(PASSWORD);
  const { logIn, reload } = await start(t, { roles, users: [user('ada', slow), user('bob', slow)] });
  const [ada, bob] = [await logIn('ada'), await logIn('bob')];
  const closed = new Promise((resolve) => ada.once('close', resolve));
  await reload({ roles, users: [user('ada', quickScrypt('new')), user('bob', slow)] });
  assert.match(String(await closed), /access was revoked/);
  await assert.rejects(logIn('ada'), /403/);
  await (await logIn('ada', 'new')).close();
  await bob.createChannel();
  await bob.close();
});

test('two named tokens with the same password keep their own roles, and need a user name', async (t) => {
  const sha256 = createHash('sha256').update(PASSWORD).digest('hex');
  const tokens = [
    { name: 'ada', sha256, role: 'worker' },
    { name: 'bob', sha256, role: 'reader' },
  ];
  const { local, logIn, manage, reload } = await start(t, { roles, tokens });
  assert.equal(await manage('ada'), 200);
  assert.notEqual(await manage('bob'), 200);
  await assert.rejects(connect(local.address, { ...quiet, token: PASSWORD }), { code: 'UNAUTHENTICATED' });
  const closed = once(await logIn('bob'), 'close').catch(() => undefined);
  await reload({ roles, tokens: tokens.slice(0, 1) });
  await closed;
});

test('a user with localOnly is rejected from other addresses and by the management API', async (t) => {
  const { local, logIn, manage } = await start(t, { roles, users: [user('guest', hashes.md5, { localOnly: true })] });
  await (await logIn('guest')).close();
  assert.equal(await manage('guest'), 401, 'a request that looks local may come from a proxy');
  assert.equal(await manage('guest', PASSWORD, { 'x-forwarded-for': '192.0.2.1' }), 401);
  for (const address of ['192.0.2.1', '::1234', '']) {
    assert.ok(
      (await local.dispatcher.authenticator.identifyUser('guest', PASSWORD, address)) instanceof Error,
      address,
    );
  }
});

test('a reload that sets localOnly revokes a remote login, and spares a user who already had it', async (t) => {
  const guest = user('guest', hashes.md5, { localOnly: true });
  const { local, reload } = await start(t, { roles, users: [user('ada', hashes.md5), guest] });
  const { authenticator } = local.dispatcher;
  const revoked: string[] = [];
  for (const [name, address] of Object.entries({ ada: '192.0.2.1', guest: '127.0.0.1' })) {
    const principal = await authenticator.identifyUser(name, PASSWORD, address);
    assert.ok(principal !== undefined && !(principal instanceof Error));
    authenticator.principals.add(principal, { permissionsChanged() {}, accessRevoked: () => revoked.push(name) });
  }
  await reload({ roles, users: [user('ada', hashes.md5, { localOnly: true }), guest] });
  await until(() => revoked.length > 0, 'a login is revoked');
  assert.deepEqual(revoked, ['ada']);
});

test('limits the slow checks that wait, and serves client addresses in turn', async () => {
  const checker = new PasswordChecker();
  const cheap = (salt: string) => `$scrypt$ln=4,r=1,p=1$${salt.repeat(22)}$${'A'.repeat(43)}`;
  const finished: string[] = [];
  const guess = (address: string, number: number) =>
    checker.matches(`guess ${number}`, cheap(address), address).then(
      () => finished.push(address),
      () => finished.push('busy'),
    );
  // The checker's pauses do not keep the process alive.
  const alive = setInterval(() => {}, 1000);
  await Promise.all([...Array.from({ length: 100 }, (_, number) => guess('a', number)), guess('b', 0)]);
  clearInterval(alive);
  const checked = finished.filter((outcome) => outcome !== 'busy');
  assert.equal(checked.length, 34);
  assert.equal(checked.indexOf('b'), 1);
});

test('connections that log in together share one slow check', async () => {
  const [checker, hash] = [new PasswordChecker(), await hashPassword(PASSWORD)];
  const results = await Promise.all(Array.from({ length: 1000 }, () => checker.matches(PASSWORD, hash, 'a')));
  assert.deepEqual(new Set(results), new Set([true]));
});

test('rejects malformed and too costly hashes without showing them, and duplicate users', () => {
  const load = (...users: object[]) => configure([], { access: { roles, users } });
  for (const hash of [PASSWORD, hashes.sha256.slice(4), `$scrypt$ln=30,r=8,p=1$${'A'.repeat(22)}$${'A'.repeat(43)}`]) {
    assert.throws(
      () => load(user('ada', hash)),
      ({ message }: Error) => /must be a hash/.test(message) && !message.includes(hash),
    );
  }
  assert.throws(() => load(user('ada', hashes.md5), user('ada', hashes.md5)), /duplicate user/);
});

function definitionsFile(t: TestContext, definitions: object): string {
  const file = join(temporaryFolder(t), 'definitions.json');
  writeFileSync(file, JSON.stringify(definitions));
  return file;
}

test('trunkline definitions --access prints a section that keeps passwords and permissions', async (t) => {
  const odd = `1 $\{HOME}@example`;
  const file = definitionsFile(t, {
    users: [
      { name: 'guest', password_hash: hashes.sha256, tags: ['administrator'] },
      { name: odd, password_hash: hashes.sha512, tags: 'monitoring, management' },
      { name: 'plain', password: PASSWORD, tags: 'management' },
      { name: 'device', password_hash: '' },
    ],
    permissions: [
      { user: odd, vhost: '/', configure: '^jobs', write: '', read: '(' },
      { user: 'guest', vhost: '/', configure: '.*', write: '.*', read: '.*' },
    ],
  });
  const command = trunkline(t, ['definitions', file, '--access']);
  assert.equal(await command.exited, 0, command.err);
  for (const note of [
    /"guest": .*localOnly/,
    /"read" in "\/" allows nothing/,
    /"plain": the tag/,
    /"device": no usable/,
  ]) {
    assert.match(command.err, note);
  }
  const { logIn, manage } = await start(t, JSON.parse(command.out).access);
  await (await logIn('guest')).close();
  const connection = await logIn(odd);
  const channel = (await connection.createChannel()).on('error', () => {});
  await channel.assertQueue('jobs', { durable: false });
  await assert.rejects(channel.assertQueue('other', { durable: false }), /403/);
  await connection.close();
  assert.equal(await manage(odd), 200);
  await assert.rejects(logIn('plain'), /ConnectionClose|530/);
});

test('trunkline definitions fails if it leaves out a queue, exchange or binding, but not a user', async (t) => {
  const local = await InProcessDaemon.start(t, [], { amqp: { address: '127.0.0.1:0' } });
  const cases: [object, number][] = [
    [{ users: [{ name: 'ada' }] }, 0],
    [{ queues: [{ name: 'jobs', vhost: 'missing' }] }, 1],
    [{ exchanges: [{ name: 'plugin', type: 'x-unknown' }] }, 1],
    [{ bindings: [{ source: 'missing', destination: 'jobs' }] }, 1],
  ];
  for (const [definitions, exit] of cases) {
    const env = { TRUNKLINE_DISPATCHER: local.address };
    const command = trunkline(t, ['definitions', definitionsFile(t, definitions)], { env });
    assert.equal(await command.exited, exit, command.err);
    assert.match(command.err, /not imported/);
  }
});
