import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { encodeBackup, unpackBackup } from '@trunkline/dispatcher/internal/stores';
import { RESTORE_RECORD } from '../../../dispatcher/dist/queues/storage/store.js';
import { SqliteStore } from '../../../dispatcher/dist/stores/sqlite/index.js';
import { closedStore, corruptAfter, databaseOf } from '../dispatcher/stores/damaged-files.js';
import { rejects } from '../dispatcher/stores/helpers.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { expectRun } from './helpers.js';

const backupOf = (database: Buffer) =>
  buffer(encodeBackup({ bytes: database.length, date: 0, version: '1.0.0' }, Readable.from([database])));
const soundDatabase = async (t: TestContext) => readFileSync(databaseOf(await closedStore(t)));

function unpack(t: TestContext, bytes: Buffer, step = 65_536) {
  const parts = Array.from({ length: Math.ceil(bytes.length / step) }, (_, at) =>
    bytes.subarray(at * step, (at + 1) * step),
  );
  return unpackBackup(Readable.from(parts), temporaryFolder(t), {
    signal: new AbortController().signal,
    onProgress() {},
  });
}

test('truncated, damaged and foreign files are rejected with the reason', async (t) => {
  const database = await soundDatabase(t);
  const sound = await backupOf(database);
  for (const step of [1000, sound.length - 7]) assert.equal((await unpack(t, sound, step)).messages, 2703);
  const flipped = (at: number) => Buffer.from(sound.map((byte, index) => (index === at ? byte ^ 1 : byte)));
  const cases: [Buffer, RegExp][] = [
    [Buffer.alloc(0), /not a Trunkline backup: it is empty/],
    [randomBytes(5000), /not a Trunkline backup/],
    [database, /plain SQLite database/],
    [gzipSync(sound), /decompress it first/],
    ...[100, 1024, 9216, -32, -1].map((end): [Buffer, RegExp] => [sound.subarray(0, end), /is truncated/]),
    [Buffer.concat([sound, Buffer.alloc(1)]), /longer than the expected/],
    [flipped(19), /header cannot be read/],
    ...[1000, 1024, 50_000, sound.length - 1].map((at): [Buffer, RegExp] => [flipped(at), /checksum does not match/]),
    [await backupOf(randomBytes(16_384)), /not a database/],
  ];
  for (const [bytes, reason] of cases) await rejects(unpack(t, bytes), 'STORE_DAMAGED', reason);
  await rejects(unpack(t, Buffer.from(sound).fill('2', 17, 18)), 'STORE_FAILED', /format 2.*newer version/);
});

test('each restore gives the store a new ID', async (t) => {
  const sound = await backupOf(await soundDatabase(t));
  const restoredId = async () => {
    const directory = temporaryFolder(t);
    await unpackBackup(Readable.from([sound]), directory, { signal: new AbortController().signal, onProgress() {} });
    const store = new SqliteStore({ directory, reserveBytes: 0 });
    const records = new Map((await store.open()).recordSet!().take(RESTORE_RECORD));
    await store.close();
    return records.get(RESTORE_RECORD);
  };
  assert.notDeepEqual(await restoredId(), await restoredId());
});

test('restore never overwrites a store, and a rejected file leaves nothing behind', async (t) => {
  const cwd = temporaryFolder(t);
  const sound = await backupOf(await soundDatabase(t));
  writeFileSync(join(cwd, 'sound'), sound);
  writeFileSync(join(cwd, 'short'), sound.subarray(0, -1));
  writeFileSync(join(cwd, 'trunkline.json'), '{"listen":["tcp://127.0.0.1:0"],"dataDirectory":"data","services":[]}');
  mkdirSync(join(cwd, 'data', 'lost+found'), { recursive: true });
  mkdirSync(join(cwd, 'remains'));
  writeFileSync(join(cwd, 'remains', 'queues.db-wal'), 'log');
  await Promise.all([
    expectRun(t, ['restore', 'short', 'a/b'], [1, /is truncated/], { cwd }),
    expectRun(t, ['restore', 'none', 'c'], [1, /cannot read none: the file does not exist/], { cwd }),
    expectRun(t, ['restore', 'sound', 'remains'], [1, /already contains a store/], { cwd }),
    expectRun(t, ['restore', 'sound', '--dry-run'], [0, /^verified .*2,703/], { cwd }),
    expectRun(t, ['restore', '-'], [0, /restored .*data/], { cwd, input: sound }),
  ]);
  await expectRun(t, ['restore', 'sound', 'data'], [1, /already contains a store/], { cwd });
  assert.deepEqual(readdirSync(cwd).sort(), ['data', 'remains', 'short', 'sound', 'trunkline.json']);
  assert.deepEqual(readdirSync(join(cwd, 'data')).sort(), ['lost+found', 'queues.db']);
});

test('the backup of a damaged store is restored only with --allow-damage', async (t) => {
  const cwd = await closedStore(t);
  corruptAfter(databaseOf(cwd), '1:701-710;', 20);
  const input = await backupOf(readFileSync(databaseOf(cwd)));
  await expectRun(t, ['restore', '-', 'new'], [1, /701 to 710.*\n.*--allow-damage/], { cwd, input });
  assert.ok(!existsSync(join(cwd, 'new')));
  await expectRun(t, ['restore', '-', 'new', '--allow-damage'], [0, /2,693/], { cwd, input });
});

test('an interrupted or killed restore leaves the directory empty', requires('sh'), async (t) => {
  const input = (await backupOf(await soundDatabase(t))).subarray(0, 50_000);
  for (const [signal, exit] of [
    ['SIGINT', 130],
    ['SIGKILL', 'SIGKILL'],
  ] as const) {
    const directory = temporaryFolder(t);
    const command = trunkline(t, ['restore', '-', directory], { input, open: true });
    await command.until(() => readdirSync(directory, { recursive: true }).length === 2, 'the restore has begun');
    assert.equal(await command.kill(signal), exit);
    await until(() => readdirSync(directory).length === 0, 'the scratch directory is gone');
  }
});
