import { chmodSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';
import { type Database, openFile, readValue } from './library.js';
import { fileBytes, PAGE_BYTES } from './space.js';

/** SQLite application ID of Trunkline databases ("TRKL"). */
const APPLICATION = 0x54524b4c;
/**
 * Storage format version. Increment it when older releases can no longer read the data, so that they reject the store.
 * Format 2 added separate records for a consumer group's message states, and format 3 for a queue's removed messages.
 * Format 4 lets queues share chunk tables. Format 5 has the same tables, but records that 1.x would misread: see
 * `queues/storage/upgrade.ts`. Older stores remain readable and are upgraded by their first commit.
 */
export const FORMAT = 5;
/**
 * SQL that creates the `sealed` table, which lists the key ranges that hold a queue's older messages and accept no new
 * ones. Stores upgraded from formats 1 to 3 create it on first use.
 */
export const CREATE_SEALED = `CREATE TABLE IF NOT EXISTS sealed (id INTEGER PRIMARY KEY, queue INTEGER NOT NULL,
  base INTEGER NOT NULL, last INTEGER NOT NULL)`;
/** How long to wait for an exiting process to release the database lock, in milliseconds. */
const LOCK_WAIT = 500;

const damaged = (message: string) => new TrunklineError('STORE_DAMAGED', message);

/**
 * Opens and locks the database file. `known` means that the directory previously contained a store.
 * @throws An SQLite error, TrunklineError STORE_DAMAGED if a previous store is missing, or STORE_FAILED.
 */
export function openDatabase(file: string, known: boolean, logBytes: number): Database {
  // Only SQLite may open the database file, because closing any other descriptor for the file releases the POSIX lock.
  const stat = statSync(file, { throwIfNoEntry: false });
  if (stat?.isDirectory()) throw new TrunklineError('STORE_FAILED', `${file} is a directory`);
  const bytes = stat?.size ?? 0;
  if (bytes === 0 && known)
    throw damaged(`${file} is ${stat ? 'empty' : 'missing'}, but the directory previously contained a store`);
  if (bytes === 0 && fileBytes(`${file}-wal`) > 0) throw damaged(`${file} is missing, but its write-ahead log exists`);
  // Use an absolute path, because SQLite treats a path that starts with `file:` as a URI.
  const database = openFile(resolve(file));
  if (bytes === 0) makePrivate(file);
  try {
    database.exec(`PRAGMA busy_timeout = ${LOCK_WAIT}`);
    // Set exclusive locking before the first access, so that SQLite holds the lock permanently and needs no shared
    // memory.
    database.exec('PRAGMA locking_mode = EXCLUSIVE');
    if (bytes === 0) {
      database.exec(`PRAGMA page_size = ${PAGE_BYTES}`);
      database.exec('PRAGMA auto_vacuum = INCREMENTAL');
    }
    if (readValue(database, 'PRAGMA journal_mode = WAL') !== 'wal') {
      throw new TrunklineError('STORE_FAILED', `write-ahead logging cannot be enabled for ${file}`);
    }
    database.exec(`PRAGMA synchronous = FULL;
      PRAGMA wal_autocheckpoint = 0;
      PRAGMA journal_size_limit = ${logBytes};
      PRAGMA temp_store = MEMORY;
      PRAGMA cache_size = -2000`);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

/** Hides a new database from other users, whatever the umask. SQLite gives the write-ahead log the same mode. */
function makePrivate(file: string): void {
  try {
    chmodSync(file, 0o600);
  } catch {
    // Some file systems have no modes.
  }
}

/**
 * Creates the tables of a new store, or verifies that an existing database is a Trunkline store. Returns the format
 * version.
 */
export function createTables(database: Database, known: boolean): number {
  const application = readValue(database, 'PRAGMA application_id');
  const format = readValue(database, 'PRAGMA user_version');
  const tables = readValue(database, 'SELECT count(*) FROM sqlite_schema');
  if (application === 0 && format === 0 && tables === 0) {
    if (known) throw damaged('the database has no tables, but the directory previously contained a store');
    database.exec(`BEGIN IMMEDIATE;
      CREATE TABLE meta (id INTEGER PRIMARY KEY CHECK (id = 1), no INTEGER NOT NULL);
      INSERT INTO meta VALUES (1, 0);
      CREATE TABLE queues (id INTEGER PRIMARY KEY, queue INTEGER NOT NULL UNIQUE, base INTEGER NOT NULL);
      CREATE TABLE records (id INTEGER PRIMARY KEY, key TEXT NOT NULL UNIQUE, value BLOB NOT NULL,
        sum INTEGER NOT NULL, no INTEGER NOT NULL);
      ${CREATE_SEALED};
      PRAGMA application_id = ${APPLICATION};
      PRAGMA user_version = ${FORMAT};
      COMMIT`);
    return FORMAT;
  }
  if (application !== APPLICATION) throw damaged('the database is not a Trunkline store');
  if (typeof format !== 'number' || format < 1 || format > FORMAT) {
    throw new TrunklineError(
      'STORE_FAILED',
      `the store has format ${format}, but this version supports formats up to ${FORMAT}`,
    );
  }
  return format;
}
