import { readFileSync, renameSync } from 'node:fs';
import { mkdir, open, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Log } from '@trunkline/proto';
import { asDictionary, asList } from '../options/json.js';
import { isRecord, type RecordFile, type SavedRecord } from '../sources/records.js';

/** The format of the files. `test/fixtures/source-state-N` has an example of each. */
const FORMAT = 1;

/** The contents of a file. */
export interface SourceState {
  /** Whether a cluster node wrote the file, so that other nodes may have newer records. */
  readonly cluster: boolean;
  readonly records: readonly SavedRecord[];
}

export const stateFileOf = (directory: string): string => join(directory, 'source-state.json');
/** A trial has a file of its own, because a running dispatcher would overwrite the other one. */
export const trialFileOf = (directory: string, id: string): string => join(directory, `source-state-${id}.json`);

/**
 * Returns undefined if the file does not exist.
 * @throws Error if it cannot be read, or has another format.
 */
export function readState(file: string): SourceState | undefined {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
  const { format, cluster, records } = asDictionary(JSON.parse(text));
  if (format !== FORMAT) throw new Error(`the file has the format ${format}, but this release reads only ${FORMAT}`);
  return { cluster: cluster === true, records: asList(records).filter(isRecord) };
}

/** Replaces a file atomically with one that only its owner can read, and resolves when it is on disk. */
export async function writeState(file: string, state: SourceState): Promise<void> {
  const temporary = `${file}.new`;
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  await rm(temporary, { force: true });
  const handle = await open(temporary, 'wx', 0o600);
  try {
    await handle.writeFile(JSON.stringify({ format: FORMAT, ...state }));
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(temporary, file);
  // Windows cannot sync a directory.
  if (process.platform === 'win32') return;
  const directory = await open(dirname(file), 'r');
  await directory.sync().finally(() => directory.close());
}

/** Keeps the saved state of sources, or the results of their polls, in the data directory. */
export class SourceStateFile implements RecordFile {
  private readonly file: string;
  /** The records that were read from the files of trials, which are deleted once this file has them. */
  private readonly adopted = new Map<string, number>();
  private writing: Promise<void> = Promise.resolve();
  private lastError = '';
  private isUnreadable = false;

  constructor(
    private readonly directory: string,
    private readonly cluster: boolean,
    private readonly log: Log,
    private readonly contents: 'state' | 'results' = 'state',
  ) {
    this.file = contents === 'state' ? stateFileOf(directory) : join(directory, 'source-results.json');
  }

  read(): SavedRecord[] {
    const records = this.recordsIn(this.file);
    this.isUnreadable = records === undefined;
    return [...(records ?? [])];
  }

  readTrial(id: string): SavedRecord | undefined {
    const record = this.recordsIn(trialFileOf(this.directory, id))?.find((each) => each.id === id);
    if (record !== undefined) this.adopted.set(id, record.version);
    return record;
  }

  write(records: readonly SavedRecord[]): Promise<void> {
    const written = this.writeNow(records);
    this.writing = written.catch((error: Error) => {
      if (error.message !== this.lastError) {
        const fields = { failure: 'source', file: this.file, error: error.message };
        const harm = this.contents === 'state' ? 'can lose rotated refresh tokens' : 'repeats their polls';
        this.log.error(fields, `cannot store the ${this.contents} of sources: a restart ${harm}`);
      }
      this.lastError = error.message;
    });
    return written;
  }

  async close(): Promise<void> {
    // The end of one write starts the next, if a record has changed meanwhile.
    for (let last: Promise<void> | undefined; last !== this.writing; await new Promise(setImmediate)) {
      last = this.writing;
      await last;
    }
  }

  private async writeNow(records: readonly SavedRecord[]): Promise<void> {
    const { file, cluster, adopted } = this;
    // The file may hold the only copy of a token, which an operator can still recover.
    if (this.isUnreadable) renameSync(file, `${file}.unreadable`);
    this.isUnreadable = false;
    await writeState(file, { cluster, records });
    this.lastError = '';
    for (const { id, version } of records) {
      if (version < (adopted.get(id) ?? Number.POSITIVE_INFINITY)) continue;
      adopted.delete(id);
      await rm(trialFileOf(this.directory, id), { force: true });
    }
  }

  /** Returns undefined if the file exists but cannot be read. */
  private recordsIn(file: string): readonly SavedRecord[] | undefined {
    try {
      return readState(file)?.records ?? [];
    } catch (error) {
      const fields = { failure: 'source', file, error: (error as Error).message };
      this.log.error(
        fields,
        `cannot read the saved ${this.contents} of sources: continuing without ${this.contents === 'state' ? 'it' : 'them'}`,
      );
      return undefined;
    }
  }
}
