import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { adminOf, expectRun, fillQueue, JOBS, withStore } from './helpers.js';

test('a backup needs its own permission and no other, and is audited', async (t) => {
  const access = {
    roles: {
      saver: { admin: ['backup'] },
      operator: { admin: ['view', 'kick', 'reload', 'queues', 'audit', 'metrics'] },
    },
    tokens: ['saver', 'operator'].map((role) => ({
      name: role,
      role,
      sha256: hash('sha256', `${role}-token-0123456789`),
    })),
  };
  const daemon = await startDaemon(t, { ...withStore, access });
  const cwd = temporaryFolder(t);
  const as = (role: string) => ({
    cwd,
    env: { TRUNKLINE_DISPATCHER: daemon.address, TRUNKLINE_TOKEN: `${role}-token-0123456789` },
  });
  await expectRun(t, ['backup', 'file'], [3, /FORBIDDEN.*"backup"/], as('operator'));
  assert.deepEqual(readdirSync(cwd), []);
  await expectRun(t, ['backup', 'file', '--json'], [0, /^\{"file":"file","bytes":\d+/], as('saver'));
  const admin = await adminOf(t, daemon.address, 'operator-token-0123456789');
  await assert.rejects(admin({ do: 'readBackup', backup: '', offset: 0 }), { code: 'FORBIDDEN' });
  const { items } = await admin<{ items: Record<string, string>[] }>({ show: 'audit' });
  assert.deepEqual(items.map(({ name, action, result }) => `${name} ${action} ${result}`).reverse(), [
    'operator startBackup FORBIDDEN',
    'saver startBackup ok',
    'saver endBackup ok',
    'operator readBackup FORBIDDEN',
  ]);
});

test('a role with a filter may not make a backup', async (t) => {
  const token = 'saver-token-0123456789';
  const access = {
    roles: { saver: { admin: ['backup'], filter: 'key == "eu"' } },
    tokens: [{ name: 'saver', role: 'saver', sha256: hash('sha256', token) }],
  };
  const daemon = await startDaemon(t, { ...withStore, access });
  const admin = await adminOf(t, daemon.address, token);
  for (const request of [{ do: 'startBackup' }, { do: 'readBackup', backup: '', offset: 0 }])
    await assert.rejects(admin(request), { code: 'FORBIDDEN', message: /has a filter/ });
});

test('a backup replaces a file only with --force, and explains an unusable target or a missing store', async (t) => {
  const [daemon, bare] = await Promise.all([startDaemon(t, withStore), startDaemon(t, { services: [] })]);
  const options = { cwd: temporaryFolder(t), env: { TRUNKLINE_DISPATCHER: daemon.address } };
  writeFileSync(join(options.cwd, 'old'), 'old');
  await Promise.all([
    expectRun(t, ['backup', 'old'], [1, /old already exists/], options),
    expectRun(t, ['backup', '.', '--force'], [1, /not a regular file/], options),
    expectRun(t, ['backup', 'none/file'], [1, /the directory does not exist/], options),
    expectRun(t, ['backup', 'old', '--force', '--dispatcher', bare.address], [3, /"dataDirectory"/], options),
    expectRun(t, ['backup', '-'], [0, /^Trunkline backup 1\n/], options),
  ]);
  assert.equal(readFileSync(join(options.cwd, 'old'), 'utf8'), 'old');
  await expectRun(t, ['backup', 'old', '--force'], [0, /backed up/], options);
  assert.deepEqual(readdirSync(options.cwd), ['old']);
});

test('an interrupted or killed backup leaves no file, and the next backup succeeds', requires('sh'), async (t) => {
  const local = await InProcessDaemon.start(t, withStore.services, { dataDirectory: 'data' });
  await fillQueue(local.address, 40);
  const { backups } = local.dispatcher.queues;
  // Keep the command in the middle of the transfer.
  const stall = t.mock.method(backups, 'read', () => new Promise(() => {}));
  const options = { cwd: temporaryFolder(t), env: { TRUNKLINE_DISPATCHER: local.address } };
  for (const [signal, exit] of [
    ['SIGINT', 130],
    ['SIGKILL', 'SIGKILL'],
  ] as const) {
    const command = trunkline(t, ['backup', 'file'], options);
    await command.until(() => readdirSync(options.cwd).length === 1, 'the backup has begun');
    assert.equal(await command.kill(signal), exit);
    await until(() => readdirSync(options.cwd).length === 0, 'the partial file is gone');
    assert.equal(backups.inProgress, signal === 'SIGKILL');
  }
  stall.mock.restore();
  await expectRun(t, ['backup', 'file'], [0, /backed up/], options);
  assert.deepEqual(backups.results, { completed: 1, failed: 2 });
});

test(
  'in a cluster, any node backs up the home node or the node given by --node',
  requires('nats-server'),
  async (t) => {
    const services = [
      { code: JOBS, kind: 'queue' as const },
      { code: JOBS + 1, kind: 'queue' as const, home: 'a' },
    ];
    const more = { dataDirectory: 'data', services };
    await using system = await ProcessCluster.start({ nodes: ['a', 'b'], cluster: { home: 'b' }, more });
    await fillQueue(system.node('a').address, 40);
    const options = { cwd: temporaryFolder(t), env: { TRUNKLINE_DISPATCHER: system.node('a').address } };
    await Promise.all([
      expectRun(t, ['backup', 'b'], [0, /store of node b .*\n.*--node for a\n/], options),
      expectRun(t, ['backup', 'a', '--node', 'a'], [0, /store of node a /], options),
      expectRun(t, ['backup', 'c', '--node', 'c'], [3, /unknown node c/], options),
    ]);
    await expectRun(t, ['restore', 'b', 'data'], [0, /from node b .*stored messages: 40\)/], options);
  },
);
