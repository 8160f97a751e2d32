import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { type StoreContents, StoreDamage } from '@trunkline/dispatcher/internal/stores';
import { TrunklineError } from '@trunkline/proto';
import { temporaryFolder } from '../../support/cli-daemon.js';
import {
  assertNothingSilent,
  change,
  checkDamagedStore,
  closedStore,
  corruptAfter,
  databaseOf,
  everyPage,
  logOf,
  markerOf,
  opened,
  PAGE,
  salvage,
  snapshot,
  written,
} from './damaged-files.js';
import { assertChunks, chunk, commit, put, ranges, readAll, record, rejects } from './helpers.js';

test('fails immediately if the directory cannot be created', async (context) => {
  const file = join(temporaryFolder(context), 'file');
  writeFileSync(file, '');
  // No directory can be created in /proc, where Node's recursive mkdir loops forever.
  for (const place of [file, ...(existsSync('/proc/self') ? ['/proc'] : [])]) {
    await rejects(opened(context, join(place, 'a', 'b')).open(), 'STORE_FAILED', /ENOTDIR|ENOENT|EEXIST/);
  }
});

test('creates a missing directory', async (context) => {
  const directory = join(temporaryFolder(context), 'a', 'b');
  const store = opened(context, directory);
  const { queues } = await store.open();
  assert.deepEqual(queues, []);
  assert.ok(existsSync(databaseOf(directory)));
});

test('rejects a missing or empty database if the marker file shows that a store existed', async (context) => {
  for (const lose of [(file: string) => rmSync(file), (file: string) => truncateSync(file, 0)]) {
    const directory = await closedStore(context);
    lose(databaseOf(directory));
    for (let start = 0; start < 2; start++) {
      await rejects(opened(context, directory).open(), 'STORE_DAMAGED', /previously contained a store/);
    }
  }
});

test('rejects a write-ahead log without its database', async (context) => {
  const directory = await closedStore(context);
  writeFileSync(logOf(directory), 'left over');
  rmSync(databaseOf(directory));
  rmSync(markerOf(directory));
  await rejects(opened(context, directory).open(), 'STORE_DAMAGED', /missing/);
});

test('rewrites a missing or corrupt marker file', async (context) => {
  const directory = await closedStore(context);
  rmSync(markerOf(directory));
  for (const text of [undefined, '', 'something else that is longer than a note']) {
    if (text !== undefined) writeFileSync(markerOf(directory), text);
    const store = opened(context, directory);
    const { damages } = await store.open();
    assert.deepEqual(damages, []);
    assert.equal(await assertNothingSilent(store, []), 0);
    await store.close();
  }
});

const wholeFile: [string, (bytes: Buffer) => Buffer, RegExp][] = [
  ['filled with NUL', (bytes) => bytes.fill(0), /./],
  ['with a damaged header', (bytes) => bytes.fill(0xff, 0, 16), /not a database/],
  ['that belongs to another application', (bytes) => bytes.fill(1, 68, 72), /not a Trunkline store/],
  ['that is a text file', () => Buffer.from('some text'.repeat(5000)), /not a database/],
];
for (const [what, edit, message] of wholeFile) {
  test(`consistently rejects a database ${what}`, async (context) => {
    const directory = await closedStore(context);
    change(databaseOf(directory), edit);
    const before = readFileSync(databaseOf(directory));
    for (let start = 0; start < 2; start++) {
      await rejects(opened(context, directory).open(), 'STORE_DAMAGED', message);
    }
    assert.equal(Buffer.compare(readFileSync(databaseOf(directory)), before), 0, 'the file is unchanged');
  });
}

test('rejects a database with a newer format version', async (context) => {
  const directory = await closedStore(context);
  change(databaseOf(directory), (bytes) => void bytes.writeUInt32BE(999, 60));
  await rejects(opened(context, directory).open(), 'STORE_FAILED', /format 999/);
});

test('rejects a directory in place of the database file, and a file in place of the directory', async (context) => {
  const parent = temporaryFolder(context);
  mkdirSync(databaseOf(parent));
  await rejects(opened(context, parent).open(), 'STORE_FAILED', /is a directory/);
  const file = join(parent, 'file');
  writeFileSync(file, '');
  await rejects(opened(context, file).open(), 'STORE_FAILED');
});

test('rejects the store or reports the lost range when a page is zeroed (the first pages and every 10th)', (context) =>
  everyPage(context, 10));

test('rejects the store or reports the lost range when the database is truncated', async (context) => {
  const directory = await closedStore(context);
  const { size } = statSync(databaseOf(directory));
  for (const length of [100, 5000, PAGE, 3 * PAGE, Math.floor(size / 2), size - PAGE, size - 1]) {
    const damaged = snapshot(context, directory);
    truncateSync(databaseOf(damaged), length);
    await checkDamagedStore(context, damaged);
  }
});

test('reports a corrupt chunk when it is read, and keeps the other chunks usable', async (context) => {
  const directory = await closedStore(context);
  corruptAfter(databaseOf(directory), '1:701-710;', 100);
  corruptAfter(databaseOf(directory), '2:401-500;', 200);
  const store = opened(context, directory);
  const { damages } = await store.open();
  assert.deepEqual(damages, []);
  const one = await salvage(store, 1);
  assert.deepEqual(
    one.damages.map(({ first, last }) => [first, last]),
    [[701, 710]],
  );
  assert.equal(one.chunks.length, 149);
  await assert.rejects(store.read(2, 450, 1), (error) => {
    assert.ok(error instanceof StoreDamage);
    assert.deepEqual([error.damage.queue, error.damage.first, error.damage.last], [2, 401, 500]);
    return true;
  });
  await store.commit(commit({ append: [chunk(1, 1501), chunk(2, 1201)], trim: [{ queue: 1, upTo: 710 }] }));
  assert.equal((await readAll(store, 1))[0]!.first, 711);
});

test('a queue with corrupt pages can be trimmed, dropped and recreated', async (context) => {
  const directory = await closedStore(context);
  change(databaseOf(directory), (bytes) => {
    const { bytes: inside } = written[2]![4]!;
    for (const at of [bytes.indexOf('2:201-300;'), bytes.indexOf(inside.subarray(20_000, 22_000))]) {
      assert.ok(at > 0);
      const page = at - (at % PAGE);
      bytes.fill(0, page, page + PAGE);
    }
    return undefined;
  });
  let store = opened(context, directory);
  const { damages } = await store.open();
  const { damages: found } = await salvage(store, 2);
  assert.ok(damages.length + found.length > 0, 'some chunks are lost');
  await store.commit(commit({ trim: [{ queue: 2, upTo: 600 }], put: put({ group: '600' }) }));
  const left = await salvage(store, 2);
  assert.ok(left.chunks.every(({ first }) => first > 600));
  assertChunks(await readAll(store, 1), written[1]!);
  await store.commit(commit({ drop: [2] }));
  await store.commit(commit({ append: [chunk(2, 5, 8)] }));
  assert.equal(ranges(await readAll(store, 2)), '5-8');
  await store.close();
  store = opened(context, directory);
  const again = await store.open();
  assert.deepEqual(again.damages, []);
  assert.equal(record(again.records.get('group')), '600');
  assert.equal(ranges(await readAll(store, 2)), '5-8');
});

test('reports a corrupt record by its key', async (context) => {
  const directory = await closedStore(context);
  corruptAfter(databaseOf(directory), 'second record', 3);
  const { records, damages } = await opened(context, directory).open();
  assert.deepEqual([...records.keys()], ['one']);
  assert.equal(damages.length, 1);
  assert.match(damages[0]!.message, /"two" is corrupt/);
});

test('recovers the intact commits and reports the loss when the write-ahead log is truncated, deleted or corrupt', async (context) => {
  const directory = temporaryFolder(context);
  const store = opened(context, directory);
  await store.open();
  for (let first = 1; first <= 20; first++) {
    await store.commit(commit({ append: [chunk(1, first, first, 5000)], put: put({ last: String(first) }) }));
    // A backup suspends checkpoints, so the last commits stay in the log, and no file changes while it is copied.
    if (first === 15) await store.snapshot();
  }
  const killed = snapshot(context, directory);
  await store.close();
  const { size } = statSync(logOf(killed));
  const edits: [string, (log: string) => void, number][] = [
    ['unchanged', () => {}, 20],
    ['deleted', (log) => rmSync(log), 0],
    ['empty', (log) => truncateSync(log, 0), 0],
    ['only a header', (log) => truncateSync(log, 32), 0],
    ['truncated to half', (log) => truncateSync(log, Math.floor(size / 2)), 0],
    ['without its last byte', (log) => truncateSync(log, size - 1), 0],
    ['corrupted in the middle', (log) => change(log, (bytes) => void bytes.fill(0, size / 2, size / 2 + 100)), 0],
    ['filled with NUL', (log) => change(log, (bytes) => void bytes.fill(0)), 0],
  ];
  for (const [what, edit, whole] of edits) {
    const damaged = snapshot(context, killed);
    edit(logOf(damaged));
    const again = opened(context, damaged);
    let contents: StoreContents;
    try {
      contents = await again.open();
    } catch (error) {
      // No checkpoint had run yet, so the database has nothing to recover.
      assert.ok(error instanceof TrunklineError && error.code === 'STORE_DAMAGED', `${what}: ${error}`);
      continue;
    }
    const { records, queues, damages } = contents;
    const last = Number(record(records.get('last')) ?? 0);
    assert.equal(queues[0]?.last ?? 0, last, `${what}: whole commits only`);
    assert.equal((await readAll(again, 1)).length, last);
    if (whole > 0) assert.equal(last, whole, what);
    assert.equal(damages.length, last === 20 ? 0 : 1, `${what}: ${last} of 20`);
    if (last < 20) assert.match(damages[0]!.message, new RegExp(`the last ${20 - last} commits are missing`));
    await again.commit(commit({ append: [chunk(1, last + 1)] }));
    await again.close();
    const third = opened(context, damaged);
    assert.deepEqual((await third.open()).damages, [], 'the loss is reported only once');
  }
});
