import { open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { SqliteStore, storeFiles } from '../stores/index.js';
import { flushDirectory } from '../stores/sqlite/directory.js';
import type { CopyLocation, CopyStore } from './copy.js';

/** A copy in a data directory. The directory may be a mount point, so a new database is staged inside it. */
export class CopyDirectory implements CopyLocation {
  private readonly staged: string;

  constructor(private readonly directory: string) {
    this.staged = join(directory, 'queues.incoming');
  }

  store(): CopyStore {
    return new SqliteStore({ directory: this.directory });
  }

  async stage(pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    const file = await open(this.staged, 'w', 0o600);
    try {
      for await (const piece of pieces) await file.writeFile(piece);
      await file.sync();
    } catch (error) {
      await rm(this.staged, { force: true });
      throw error;
    } finally {
      await file.close();
    }
  }

  async install(): Promise<void> {
    const [database, writeAheadLog, marker] = storeFiles;
    // Remove the marker first: after a crash, a marker would make the new database look as if it had lost commits.
    for (const name of [marker, writeAheadLog]) await rm(join(this.directory, name), { force: true });
    flushDirectory(this.directory);
    await rename(this.staged, join(this.directory, database));
    flushDirectory(this.directory);
  }
}
