import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';
import { type Database, openFile, readValue } from './library.js';
import { fileBytes, PAGE_BYTES } from './space.js';

/** Marks a database as ours: "TRKL". */
const APPLICATION = 0x54524b4c;
/**
 * Raised when earlier versions cannot read what is stored; they refuse it. Since format 2 the states of a group's messages
 * have records of their own, since format 3 the removed messages of a queue. Stores of earlier formats are read, and get the new
 * one with their first commit.
 */
export const FORMAT = 3;
/** How long a predecessor that is ending may keep the lock, in milliseconds. */
const LOCK_WAIT = 500;

const damaged = (message: string) => new TrunklineError('STORE_DAMAGED', message);

/**
 * Opens the database file and takes its lock. `known`: there was one before.
 * @throws what SQLite throws; TrunklineError STORE_DAMAGED where an empty store would hide a lost one; STORE_FAILED
 */
export function openDatabase(file: string, known: boolean, logBytes: number): Database {
  // the file is never opened but by SQLite: closing another descriptor of it would let go of the lock
  const stat = statSync(file, { throwIfNoEntry: false });
  if (stat?.isDirectory()) throw new TrunklineError('STORE_FAILED', `${file} is a directory`);
  const bytes = stat?.size ?? 0;
  if (bytes === 0 && known) throw damaged(`${file} is ${stat ? 'empty' : 'missing'}, and there was a store before`);
  if (bytes === 0 && fileBytes(`${file}-wal`) > 0) throw damaged(`${file} is missing, and its log is there`);
  // whole, as a path that begins with `file:` would be taken for a URI
  const database = openFile(resolve(file));
  try {
    database.exec(`PRAGMA busy_timeout = ${LOCK_WAIT}`);
    // before the first access: it holds the lock from then on, and needs no shared memory
    database.exec('PRAGMA locking_mode = EXCLUSIVE');
    if (bytes === 0) {
      database.exec(`PRAGMA page_size = ${PAGE_BYTES}`);
      database.exec('PRAGMA auto_vacuum = INCREMENTAL');
    }
    if (readValue(database, 'PRAGMA journal_mode = WAL') !== 'wal') {
      throw new TrunklineError('STORE_FAILED', `${file} cannot have a write-ahead log here`);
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

/** Makes the tables of a new store, or makes sure that the ones there are ours. Returns their format. */
export function createTables(database: Database, known: boolean): number {
  const application = readValue(database, 'PRAGMA application_id');
  const format = readValue(database, 'PRAGMA user_version');
  const tables = readValue(database, 'SELECT count(*) FROM sqlite_schema');
  if (application === 0 && format === 0 && tables === 0) {
    if (known) throw damaged('the database has no tables, and there was a store before');
    database.exec(`BEGIN IMMEDIATE;
      CREATE TABLE meta (id INTEGER PRIMARY KEY CHECK (id = 1), no INTEGER NOT NULL);
      INSERT INTO meta VALUES (1, 0);
      CREATE TABLE queues (id INTEGER PRIMARY KEY, queue INTEGER NOT NULL UNIQUE, base INTEGER NOT NULL);
      CREATE TABLE records (id INTEGER PRIMARY KEY, key TEXT NOT NULL UNIQUE, value BLOB NOT NULL,
        sum INTEGER NOT NULL, no INTEGER NOT NULL);
      PRAGMA application_id = ${APPLICATION};
      PRAGMA user_version = ${FORMAT};
      COMMIT`);
    return FORMAT;
  }
  if (application !== APPLICATION) throw damaged('the database is not one of Trunkline');
  if (typeof format !== 'number' || format < 1 || format > FORMAT) {
    throw new TrunklineError('STORE_FAILED', `the store has format ${format}, this version reads up to ${FORMAT}`);
  }
  return format;
}
