// Writes stores with the table layout of formats 1 to 3, in which each queue has its own table.
import assert from 'node:assert/strict';
import { copyFileSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { type Chunk, SqliteStore, type Store, type StoreContents } from '@trunkline/dispatcher/internal/stores';
import { StoreDatabase } from '../../../../dispatcher/dist/stores/sqlite/database.js';
import { until } from '../../support/wait.js';
import { databaseOf, logOf } from './damaged-files.js';
import { assertChunks, chunk, commit, readAll } from './helpers.js';

interface Database {
  exec(sql: string): void;
  prepare(sql: string): { run(...values: unknown[]): void; get(): Record<string, number> };
  close(): void;
}

const { DatabaseSync } = process.getBuiltinModule('node:sqlite') as {
  DatabaseSync: new (file: string) => Database;
};

/**
 * Runs `use` with a temporary directory. The SQLite package keeps a closed database locked until its statements are
 * garbage collected, so the tests never open the database of a store directly.
 */
function withScratch<T>(use: (scratch: string) => T): T {
  const scratch = mkdtempSync(join(tmpdir(), 'trunkline-'));
  try {
    return use(scratch);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Number of chunk tables in a fully migrated store. */
export const POOL_TABLES = 128;

/** Returns the chunks of one queue in a legacy store. Every 7th queue is empty, and every 5th has been trimmed. */
export function legacyChunks(queue: number, size = 100): Chunk[] {
  const all = [chunk(queue, 1, 2, size), chunk(queue, 3, 3, size), chunk(queue, 4, 9, size)];
  return all.filter(({ last }) => last > baseOf(queue));
}

const baseOf = (queue: number): number => (queue % 7 === 0 ? 9 : queue % 5 === 0 ? 2 : 0);

export interface LegacyStore {
  readonly format: number;
  /** The store has the queues 1 to `queues`. */
  readonly queues: number;
  /** Returns the message size of a queue. */
  sizeOf?(queue: number): number;
}

/** Writes a store that also has the leftovers of unfinished housekeeping: trimmed rows and a dropped queue's table. */
export function writeLegacyStore(directory: string, store: LegacyStore): void {
  withScratch((scratch) => {
    writeTables(scratch, store);
    copyFileSync(databaseOf(scratch), databaseOf(directory));
  });
}

function writeTables(directory: string, { format, queues, sizeOf }: LegacyStore): void {
  const database = new DatabaseSync(databaseOf(directory));
  database.exec(`PRAGMA page_size = 8192; PRAGMA auto_vacuum = INCREMENTAL; BEGIN;
    CREATE TABLE meta (id INTEGER PRIMARY KEY CHECK (id = 1), no INTEGER NOT NULL);
    INSERT INTO meta VALUES (1, 1);
    CREATE TABLE queues (id INTEGER PRIMARY KEY, queue INTEGER NOT NULL UNIQUE, base INTEGER NOT NULL);
    CREATE TABLE records (id INTEGER PRIMARY KEY, key TEXT NOT NULL UNIQUE, value BLOB NOT NULL,
      sum INTEGER NOT NULL, no INTEGER NOT NULL);
    PRAGMA application_id = ${0x54524b4c}; PRAGMA user_version = ${format}`);
  for (let queue = 1; queue <= queues + 1; queue++) {
    database.exec(`CREATE TABLE chunks_${queue} (first INTEGER PRIMARY KEY, last INTEGER NOT NULL, sum INTEGER NOT NULL,
      no INTEGER NOT NULL, done INTEGER NOT NULL, size INTEGER NOT NULL, bytes BLOB NOT NULL)`);
    if (queue <= queues) database.exec(`INSERT INTO queues VALUES (${queue}, ${queue}, ${baseOf(queue)})`);
    const insert = database.prepare(`INSERT INTO chunks_${queue} VALUES (?, ?, ?, 1, ?, ?, ?)`);
    const size = sizeOf?.(queue) ?? 100;
    let done = 0;
    for (const { first, last, bytes } of [
      chunk(queue, 1, 2, size),
      chunk(queue, 3, 3, size),
      chunk(queue, 4, 9, size),
    ]) {
      done += bytes.length;
      const sum = crc32(bytes, crc32(new Uint8Array(Float64Array.of(queue, first, last).buffer)));
      insert.run(...[first, last, sum, done, bytes.length].map(BigInt), bytes);
    }
  }
  database.exec('COMMIT; PRAGMA journal_mode = WAL');
  database.close();
}

/** Reads the format version and the number of chunk tables of a closed store. */
export function inspect(directory: string): { format: number; tables: number } {
  return withScratch((scratch) => {
    for (const file of [databaseOf, logOf])
      if (existsSync(file(directory))) copyFileSync(file(directory), file(scratch));
    return readSchema(scratch);
  });
}

function readSchema(directory: string): { format: number; tables: number } {
  const database = new DatabaseSync(databaseOf(directory));
  try {
    const { format, tables } = database
      .prepare(`SELECT user_version AS format, (SELECT count(*) FROM sqlite_schema WHERE name GLOB 'chunks_*') AS tables
        FROM pragma_user_version`)
      .get();
    return { format: format!, tables: tables! };
  } finally {
    database.close();
  }
}

/** Asserts that a store has exactly the chunks that `expected` returns for the queues 1 to `count`. */
export async function assertQueues(
  store: Store,
  { queues, damages }: StoreContents,
  count: number,
  expected: (queue: number) => readonly Chunk[],
): Promise<void> {
  assert.deepEqual(damages, []);
  const stored = new Map(queues.map((each) => [each.queue, each]));
  const check = async (queue: number) => {
    const chunks = expected(queue);
    const bytes = chunks.reduce((sum, part) => sum + part.bytes.length, 0);
    const range = chunks[0] && { queue, first: chunks[0].first, last: chunks.at(-1)!.last, bytes };
    assert.deepEqual(stored.get(queue), range);
    assertChunks(await readAll(store, queue), chunks);
  };
  await Promise.all(Array.from({ length: count }, (_, index) => check(index + 1)));
}

/**
 * Migrates a store step by step until at most `tables` chunk tables remain. An open `SqliteStore` cannot be stopped at
 * a given step, because a timer drives its housekeeping.
 */
export function migratePartly(directory: string, tables: number): void {
  withScratch((scratch) => {
    copyFileSync(databaseOf(directory), databaseOf(scratch));
    const database = new StoreDatabase({ directory: scratch });
    database.load(scratch);
    database.commit(commit({}));
    while (inspect(scratch).tables > tables) assert.ok(database.housekeep(false), 'the migration makes progress');
    database.close();
    copyFileSync(databaseOf(scratch), databaseOf(directory));
  });
}

/** Opens and closes a store repeatedly, until its migration has left at most `tables` chunk tables. */
export async function migrate(directory: string, tables = POOL_TABLES): Promise<void> {
  const migrated = async () => {
    const store = new SqliteStore({ directory });
    await store.open();
    // Housekeeping is driven by a timer, so keep the store open for a number of event-loop round trips.
    await store.commit(commit({}));
    for (let round = 0; round < 1000; round++) await store.usage();
    await store.close();
    return inspect(directory).tables <= tables;
  };
  await until(migrated, `at most ${tables} chunk tables remain`, 120_000);
}
