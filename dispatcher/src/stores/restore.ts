import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { TrunklineError } from '@trunkline/proto/errors';
import { POSITION_RECORD, RESTORE_RECORD, StoreDamage } from '../queues/storage/store.js';
import { BackupDecoder, type BackupHeader } from './backup-file.js';
import { SqliteStore } from './sqlite/index.js';

const READ_BYTES = 1024 * 1024;
/** Maximum number of damaged ranges that are described. */
const MAX_DAMAGES = 100;
const RESTORE_ID_BYTES = 8;

/** The files whose presence means that a directory contains a store. The first one is the database. */
export const storeFiles = ['queues.db', 'queues.db-wal', 'queues.note'] as const;

export interface UnpackOptions {
  readonly signal: { throwIfAborted(): void };
  /** Reports the bytes processed so far in the current phase, and the size of the database. */
  onProgress(phase: 'copying' | 'verifying', bytes: number, total: number): void;
}

export interface UnpackedBackup extends BackupHeader {
  readonly queues: number;
  /** Number of readable messages, including acknowledged messages that the store had not deleted yet. */
  readonly messages: number;
  /** Descriptions of the parts that were already unreadable in the original store. */
  readonly damages: readonly string[];
}

/**
 * Writes the database of a backup file into an empty scratch directory, and reads every record and message in it.
 * @throws TrunklineError STORE_DAMAGED if the file is invalid, STORE_FULL, STORE_FAILED, or a file system error.
 */
export async function unpackBackup(
  source: AsyncIterable<Uint8Array>,
  directory: string,
  options: UnpackOptions,
): Promise<UnpackedBackup> {
  const header = await extract(source, join(directory, storeFiles[0]), options);
  const store = new SqliteStore({ directory, reserveBytes: 0 });
  const contents = await readThrough(store, header, options).finally(() => store.close());
  // Opening a store starts its background cleanup. The database is complete only if closing checkpointed that work.
  if (existsSync(join(directory, storeFiles[1])))
    throw new TrunklineError('STORE_FULL', 'the restored database could not be written completely');
  const { bytes, date, version, node } = header;
  return { bytes, date, version, node, ...contents };
}

async function extract(source: AsyncIterable<Uint8Array>, path: string, options: UnpackOptions): Promise<BackupHeader> {
  const decoder = new BackupDecoder();
  const file = await open(path, 'wx', 0o600);
  try {
    let written = 0;
    for await (const part of source) {
      options.signal.throwIfAborted();
      const bytes = decoder.push(part);
      await file.writeFile(bytes);
      written += bytes.length;
      options.onProgress('copying', written, decoder.header?.bytes ?? 0);
    }
    const header = decoder.finish();
    await file.sync();
    return header;
  } finally {
    await file.close();
  }
}

async function readThrough(
  store: SqliteStore,
  header: BackupHeader,
  { signal, onProgress }: UnpackOptions,
): Promise<Omit<UnpackedBackup, keyof BackupHeader>> {
  const contents = await store.open();
  const put = new Map<string, Uint8Array | null>([[RESTORE_RECORD, randomBytes(RESTORE_ID_BYTES)]]);
  // A backup of a replicated store is restored as an ordinary store, which can be moved into a new log.
  if (new Map(contents.recordSet!().take(POSITION_RECORD)).size > 0) put.set(POSITION_RECORD, null);
  await store.commit({ append: [], put, trim: [], drop: [] });
  const damages = contents.damages.slice(0, MAX_DAMAGES).map(({ message }) => message);
  let messages = 0;
  let bytes = 0;
  for (const { queue, first, last } of contents.queues) {
    for (let next = first; next <= last;) {
      signal.throwIfAborted();
      try {
        const chunks = await store.read(queue, next, READ_BYTES);
        for (const chunk of chunks) {
          messages += chunk.last - chunk.first + 1;
          bytes += chunk.bytes.length;
        }
        next = (chunks.at(-1)?.last ?? last) + 1;
      } catch (error) {
        if (!(error instanceof StoreDamage)) throw error;
        if (damages.length < MAX_DAMAGES) damages.push(error.message);
        next = Math.max(next, error.damage.last) + 1;
      }
      onProgress('verifying', bytes, header.bytes);
    }
  }
  return { queues: [...contents.recordSet!().take('queue/')].length, messages, damages };
}
