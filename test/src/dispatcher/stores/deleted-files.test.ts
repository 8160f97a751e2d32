import assert from 'node:assert/strict';
import { renameSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SqliteStore } from '@trunkline/dispatcher/internal/stores';
import { OpenFiles } from '../../../../dispatcher/dist/stores/sqlite/open-files.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';

const append = (store: SqliteStore, sequence: number) =>
  store.commit({
    append: [{ queue: 1, first: sequence, last: sequence, bytes: new Uint8Array(64) }],
    put: new Map(),
    trim: [],
    drop: [],
  });

const accidents: Record<string, (directory: string) => void> = {
  'directory is deleted': (directory) => rmSync(directory, { recursive: true }),
  'write-ahead log is deleted': (directory) => rmSync(join(directory, 'queues.db-wal')),
  'database is replaced': (directory) => {
    writeFileSync(join(directory, 'other'), '');
    renameSync(join(directory, 'other'), join(directory, 'queues.db'));
  },
};

for (const [accident, cause] of Object.entries(accidents)) {
  test(`a store whose ${accident} refuses messages, and can still be backed up`, async (t) => {
    const [directory, rescued] = [temporaryFolder(t), temporaryFolder(t)];
    const [store, copy] = [new SqliteStore({ directory }), new SqliteStore({ directory: rescued })];
    t.after(() => Promise.all([store.close(), copy.close()]));
    await store.open();
    await append(store, 1);
    cause(directory);
    await assert.rejects(append(store, 2), { code: 'STORE_FAILED', message: /deleted|replaced/ });
    const snapshot = await store.snapshot();
    writeFileSync(join(rescued, 'queues.db'), await snapshot.read(0, snapshot.bytes), 'base64');
    assert.equal((await copy.open()).queues[0]?.last, 1);
  });
}

test('a deleted write-ahead log is noticed after the directory has been unchanged for a while', async (t) => {
  const directory = temporaryFolder(t);
  const store = new SqliteStore({ directory });
  t.after(() => store.close());
  await store.open();
  await until(() => Date.now() - statSync(directory).ctimeMs > 2100, 'the change time is old enough to be trusted');
  await append(store, 1);
  await append(store, 2);
  rmSync(join(directory, 'queues.db-wal'));
  await assert.rejects(append(store, 3), { code: 'STORE_FAILED', message: /deleted/ });
});

test('the health check notices a deleted log although the time of its directory is unchanged', (t) => {
  const [directory, log] = [temporaryFolder(t), join(temporaryFolder(t), 'log')];
  writeFileSync(log, '');
  symlinkSync(log, join(directory, 'queues.db-wal'));
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 60_000 });
  const files = new OpenFiles(directory);
  files.check();
  rmSync(log);
  assert.throws(() => files.check(), { code: 'STORE_FAILED' });
  assert.throws(() => files.checkBeforeWrite(), { code: 'STORE_FAILED' });
});
