import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { requires } from '../../support/requirements.js';
import { until } from '../../support/wait.js';

const TOKEN = 'operator-token-0123456789';

async function start(t: TestContext, file: string) {
  const access = { roles: { viewer: { admin: ['view'] } }, audit: { file } };
  const local = await InProcessDaemon.start(t, [], { http: '127.0.0.1:0', tokens: [TOKEN], access });
  const { daemon } = local;
  const get = async (path: string, token = TOKEN) =>
    (await fetch(daemon.httpAddress + path, { headers: { authorization: `Bearer ${token}` } })).text();
  const failLogins = (count: number) => Promise.all(Array.from({ length: count }, () => get('/api/status', 'wrong')));
  const note = (target: string) =>
    daemon.dispatcher.core.audit.note({ session: 0, name: '', role: '', address: '' }, 'enter', target, 'ok');
  return { local, daemon, get, failLogins, note };
}

/** Adds up the counts. A later line with the same time replaces an earlier one. */
function eventsIn(file: string): number {
  const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1);
  const counts = new Map<number, number>(lines.map((line) => JSON.parse(line)).map(({ time, count }) => [time, count]));
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}

test('the audit file gets the count of a repeated event without a further event, and at shutdown', async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  const { daemon, failLogins } = await start(t, file);
  await failLogins(5);
  await until(() => eventsIn(file) === 5, 'the count is written');
  await failLogins(5);
  await daemon.stop();
  assert.equal(eventsIn(file), 10);
});

test('an audit file that cannot be opened is a problem and a metric until a reload opens it', async (t) => {
  const folder = join(temporaryFolder(t), 'logs');
  writeFileSync(folder, '');
  const { daemon, get, failLogins } = await start(t, join(folder, 'audit.log'));
  await failLogins(1);
  const kinds = async () => (JSON.parse(await get('/api/overview')) as Overview).items.map((it) => it.cause ?? it.kind);
  assert.deepEqual(await kinds(), ['audit', 'authentication']);
  const metrics = await get('/metrics');
  assert.match(metrics, /^trunkline_audit_file_failed 1$/m);
  assert.match(metrics, /^trunkline_failures_total\{cause="audit",level="critical"\} 1$/m);
  rmSync(folder);
  await daemon.reloadOrThrow();
  assert.match(await get('/metrics'), /^trunkline_audit_file_failed 0$/m);
});

const targetsIn = (file: string): string[] =>
  (existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []).map((line) => JSON.parse(line).target);
const has = (file: string, target: string) => until(() => targetsIn(file).includes(target), `${file} has ${target}`);
const FULL_DISK = requires('linux');

test('a refused reload reopens a rotated audit file, and repeats no entry', async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  const { local, daemon, note } = await start(t, file);
  note('before');
  await has(file, 'before');
  renameSync(file, `${file}.1`);
  local.write('{');
  await assert.rejects(daemon.reloadOrThrow());
  note('after');
  await daemon.stop();
  assert.deepEqual([targetsIn(`${file}.1`), targetsIn(file)], [['before'], ['after']]);
});

for (const [event, change] of Object.entries({
  deletion: (file: string) => rmSync(file),
  'deletion of the folder': (file: string) => rmSync(join(file, '..'), { recursive: true }),
  replacement(file: string) {
    writeFileSync(`${file}.new`, '');
    renameSync(`${file}.new`, file);
  },
})) {
  test(`the audit file gets the entries around its ${event} without a reload`, async (t) => {
    const file = join(temporaryFolder(t), 'logs', 'audit.log');
    const { daemon, note } = await start(t, file);
    note('first');
    await has(file, 'first');
    note('before');
    change(file);
    note('after');
    await has(file, 'before');
    await daemon.stop();
    assert.deepEqual(targetsIn(file).slice(-2), ['before', 'after']);
  });
}

test('a rotation by truncation repeats no entry', async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  const { daemon, note } = await start(t, file);
  note('before');
  await has(file, 'before');
  truncateSync(file);
  note('after');
  await has(file, 'after');
  await daemon.stop();
  assert.deepEqual(targetsIn(file), ['after']);
});

test('a shutdown restores the last entry of a deleted audit file', async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  const { daemon, note } = await start(t, file);
  rmSync(file);
  note('last');
  await daemon.stop();
  assert.deepEqual(targetsIn(file), ['last']);
});

test('a renamed audit file stays in use while no new one can be created, which only a reload reports', async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  const { daemon, note } = await start(t, file);
  renameSync(file, `${file}.1`);
  mkdirSync(file);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  note('first');
  t.mock.timers.tick(1000);
  t.mock.timers.reset();
  assert.equal(daemon.dispatcher.core.audit.fileError(), undefined);
  await daemon.reloadOrThrow();
  assert.match(daemon.dispatcher.core.audit.fileError()!, /EISDIR/);
  note('second');
  await has(`${file}.1`, 'second');
  rmSync(file, { recursive: true });
  await daemon.reloadOrThrow();
  note('third');
  await has(file, 'third');
  assert.equal(daemon.dispatcher.core.audit.fileError(), undefined);
});

test('entries that wait for a full disk go to the next audit file', FULL_DISK, async (t) => {
  const file = join(temporaryFolder(t), 'audit.log');
  symlinkSync('/dev/full', file);
  const { daemon, note } = await start(t, file);
  for (const target of ['first', 'second']) note(target);
  await until(() => daemon.dispatcher.core.audit.fileError() !== undefined, 'the problem is listed');
  rmSync(file);
  await has(file, 'second');
  assert.deepEqual([targetsIn(file), daemon.dispatcher.core.audit.fileError()], [['first', 'second'], undefined]);
});

test('a shutdown logs the number of audit entries that it could not write', FULL_DISK, async (t) => {
  const { local, daemon, note } = await start(t, '/dev/full');
  for (const target of ['first', 'second']) note(target);
  await daemon.stop();
  const losses = local.logged.filter(({ msg }) => String(msg).includes('audit file was closed'));
  assert.deepEqual(
    losses.map(({ dropped }) => dropped),
    [2],
  );
});
