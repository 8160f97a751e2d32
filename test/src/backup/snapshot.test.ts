import assert from 'node:assert/strict';
import { statSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { databaseOf, logOf, opened, sizes } from '../dispatcher/stores/damaged-files.js';
import { chunk, commit, readAll, rejects } from '../dispatcher/stores/helpers.js';
import { onSmallDisk, run } from '../dispatcher/stores/small-disk.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { MemoryQueueEngine } from '../support/memory-queue-engine.js';
import { requires } from '../support/requirements.js';

test('a snapshot holds exactly the earlier commits while later ones continue, and the store stays locked', async (t) => {
  const directory = temporaryFolder(t);
  const store = opened(t, directory);
  await store.open();
  for (let at = 1; at <= 20; at++) await store.commit(commit({ append: [chunk(1, at, at, 30_000)] }));
  const snapshot = await store.snapshot();
  await rejects(store.snapshot(), 'STORE_LOCKED');
  const parts: Buffer[] = [];
  for (let offset = 0, at = 21; offset < snapshot.bytes; offset += 20_000, at++) {
    await store.commit(commit({ append: [chunk(1, at, at, 30_000)], trim: [{ queue: 1, upTo: at - 5 }] }));
    parts.push(Buffer.from(await snapshot.read(offset, 20_000), 'base64'));
  }
  assert.ok(statSync(logOf(directory)).size > 2 * sizes.logBytes);
  snapshot.release();
  await store.usage();
  assert.ok(statSync(logOf(directory)).size <= sizes.logBytes);

  const stores = JSON.stringify(import.meta.resolve('@trunkline/dispatcher/internal/stores'));
  const other = `new (await import(${stores})).SqliteStore({ directory: process.argv[1] }).open()
    .catch((error) => console.log(error.code)).then(() => process.exit())`;
  assert.equal(run(process.execPath, ['--input-type=module', '-e', other, directory]).stdout, 'STORE_LOCKED\n');

  const copy = temporaryFolder(t);
  writeFileSync(databaseOf(copy), Buffer.concat(parts));
  const restored = opened(t, copy);
  assert.deepEqual((await restored.open()).damages, []);
  assert.deepEqual(
    (await readAll(restored, 1)).map(({ last }) => last),
    Array.from({ length: 20 }, (_, at) => at + 1),
  );
});

test('a backup is cancelled before it makes a commit fail on a small disk', requires('sh', 'mount-namespaces'), (t) => {
  const script = fileURLToPath(new URL('./full-disk-scenario.js', import.meta.url));
  const { status, stdout, stderr } = onSmallDisk(temporaryFolder(t), script, 'exec "$0" "$1" "$2/data"');
  assert.equal(status, 0, `${stdout}${stderr}`);
});

test('a backup whose client stops reading is abandoned, and concurrent reads are limited', async () => {
  const engine = await MemoryQueueEngine.start();
  let released = 0;
  const snapshot = async () => ({ bytes: 1, read: async () => '', release: () => released++ });
  Object.assign(engine.queues.store!, { snapshot });
  const { backups } = engine.queues;
  await Promise.all([backups.start('first'), engine.settle()]);
  await engine.advance(29_000);
  const reads = await Promise.allSettled(Array.from({ length: 5 }, () => backups.read('first', 0, 1)));
  assert.equal(reads.filter(({ status }) => status === 'rejected').length, 1);
  await rejects(backups.start('second'), 'STORE_LOCKED');
  await engine.advance(29_000);
  assert.equal(released, 0);
  await engine.advance(2000);
  assert.equal(released, 1);
  await rejects(backups.read('first', 0, 1), 'CLOSED');
});
