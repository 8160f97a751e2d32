import { closeSync, fsyncSync, openSync, readSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { flushDirectory } from './directory.js';

const MAGIC = 0x5452_4b4c;
const LENGTH = 16;

/**
 * A small marker file next to the database that records the latest commit number. The file is written after every
 * commit without flushing, so it may lag behind the database but is never ahead. It reveals a missing database, and
 * commits lost because the write-ahead log was truncated, deleted or replaced.
 *
 * | offset | type | content |
 * |---|---|---|
 * | 0 | u32 | magic number |
 * | 4 | f64 | latest commit number |
 * | 12 | u32 | CRC-32 of the preceding 12 bytes |
 */
export class CommitMarker {
  private readonly bytes = Buffer.alloc(LENGTH);
  private file: number | undefined = undefined;
  private readonly path: string;
  /** Whether the marker file existed at startup. */
  readonly found: boolean;
  /** Commit number read from the marker file, or 0 if the file is missing or invalid. */
  readonly commit: number;

  constructor(directory: string) {
    this.path = join(directory, 'queues.note');
    let found = true;
    let commit = 0;
    try {
      const file = openSync(this.path, 'r');
      const length = readSync(file, this.bytes, 0, LENGTH, 0);
      closeSync(file);
      const sound = length === LENGTH && this.bytes.readUInt32LE(0) === MAGIC;
      if (sound && this.bytes.readUInt32LE(12) === crc32(this.bytes.subarray(0, 12))) {
        commit = this.bytes.readDoubleLE(4);
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      found = false;
    }
    this.found = found;
    this.commit = commit;
  }

  /** Opens the marker file for writing, and durably records the given commit number. */
  start(directory: string, commit: number): void {
    this.file = openSync(this.path, this.found ? 'r+' : 'w+');
    this.write(commit);
    fsyncSync(this.file);
    flushDirectory(directory);
  }

  write(commit: number): void {
    if (this.file === undefined) return;
    this.bytes.writeUInt32LE(MAGIC, 0);
    this.bytes.writeDoubleLE(commit, 4);
    this.bytes.writeUInt32LE(crc32(this.bytes.subarray(0, 12)), 12);
    try {
      writeSync(this.file, this.bytes, 0, LENGTH, 0);
    } catch {
      // Ignore the failed write. An outdated marker file is harmless.
    }
  }

  close(): void {
    if (this.file === undefined) return;
    try {
      fsyncSync(this.file);
    } catch {
      // Ignore the failed flush. An outdated marker file is harmless.
    }
    closeSync(this.file);
    this.file = undefined;
  }
}
