import { closeSync, fsyncSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { MIB } from '../../options/units.js';
import { type Database, readValue } from './library.js';

export const PAGE_BYTES = 8192;
const FRAME_BYTES = PAGE_BYTES + 24;
/** Disk space that must remain free after accepting new messages, to allow for SQLite's own page overhead. */
const MARGIN = 16 * PAGE_BYTES;
/** While more than this many bytes are free, the disk space check is skipped for most writes. */
const PLENTY = 64 * MIB;

export function fileBytes(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0;
}

const clamp = (value: number, min: number, max: number): number => Math.min(max, Math.max(min, value));

const spaceFor = (bytes: number, pieces: number): number =>
  (Math.ceil(bytes / (PAGE_BYTES - 4)) + 2 * pieces) * FRAME_BYTES;

export function defaultLogBytes(directory: string): number {
  const { blocks, bsize } = statfsSync(directory);
  return Math.floor(clamp((blocks * bsize) / 16, MIB, 8 * MIB));
}

/** The write-ahead log, which holds committed data until the next checkpoint. */
export interface WriteAheadLog {
  /** Returns the approximate size of the log. Not every SQLite version reports the exact size. */
  bytes(): number;
  move(): void;
}

/**
 * Manages the store's disk space. A reserve file holds some space back, and is deleted when the disk fills up so that
 * deletions and metadata updates can continue. New messages are accepted only while the reserve file exists and there
 * is room for them and for the next checkpoint.
 */
export class DiskSpace {
  private readonly reserve: string;
  private readonly files: { readonly database: string; readonly log: string };
  /** Bytes that may be accepted before free disk space is checked again. */
  private credit = 0;
  private held = false;

  constructor(
    private readonly directory: string,
    private readonly database: Database,
    private readonly reserveBytes: number,
  ) {
    this.reserve = join(directory, 'queues.reserve');
    this.files = { database: join(directory, 'queues.db'), log: join(directory, 'queues.db-wal') };
  }

  /**
   * Whether the disk has space to store new messages.
   * @param bytes Total size of the messages.
   * @param pieces Number of rows that the messages will occupy.
   */
  admit(bytes: number, pieces: number, log: WriteAheadLog): boolean {
    const need = spaceFor(bytes, pieces);
    if (this.held && this.credit >= 2 * need) {
      this.credit -= 2 * need;
      return true;
    }
    this.credit = 0;
    if (!this.hold()) return false;
    let left = this.left(need, log);
    if (left < 0) {
      log.move();
      left = this.left(need, log);
    }
    if (left > PLENTY) this.credit = PLENTY / 2;
    return left >= 0;
  }

  /**
   * Whether refused messages would fit if the database returned its free pages to the file system. Only that makes the
   * pages available to the write-ahead log, the margin and the reserve file.
   */
  fitsAfterVacuum(bytes: number, pieces: number): boolean {
    const need = spaceFor(bytes, pieces);
    return this.available() >= need + Math.max(0, need - this.logFileBytes()) + MARGIN;
  }

  /** Number of pages that fit into the write-ahead log after a checkpoint. */
  logPages(): number {
    return Math.floor((this.logFileBytes() + this.headroom()) / FRAME_BYTES);
  }

  /** Whether a write that does not enlarge the database fits, without taking the space that new messages need. */
  fitsLog(logged: number, bytes: number): boolean {
    const growth = Math.min(bytes, logged + bytes - this.logFileBytes());
    return growth <= 0 || growth + MARGIN <= this.headroom();
  }

  /**
   * Creates the file that reserves emergency disk space, if it is missing and fits. Returns whether the file exists.
   */
  hold(): boolean {
    if (this.held) return true;
    if (fileBytes(this.reserve) === this.reserveBytes) this.held = true;
    else if (this.free() < this.reserveBytes + MARGIN) return false;
    else this.held = this.fill();
    return this.held;
  }

  release(): void {
    this.held = false;
    this.credit = 0;
    rmSync(this.reserve, { force: true });
  }

  usage(): { bytes: number; free: number } {
    const bytes = fileBytes(this.files.database) + fileBytes(this.files.log);
    return { bytes, free: Math.max(0, this.available()) };
  }

  /** Free space on the disk and in the database file, without the space that a missing reserve file needs. */
  available(): number {
    return this.headroom() - (this.held ? 0 : this.reserveBytes) + this.count('freelist_count') * PAGE_BYTES;
  }

  /** Free disk space that would remain after a checkpoint, in bytes. */
  headroom(): number {
    return this.free() - this.growth();
  }

  logFileBytes(): number {
    return fileBytes(this.files.log);
  }

  private free(): number {
    const { bavail, bsize } = statfsSync(this.directory);
    return bavail * bsize;
  }

  private count(name: 'page_count' | 'freelist_count'): number {
    return readValue(this.database, `PRAGMA ${name}`) as number;
  }

  /** Number of bytes by which the database file will grow at the next checkpoint. */
  private growth(): number {
    return Math.max(0, this.count('page_count') * PAGE_BYTES - fileBytes(this.files.database));
  }

  private left(need: number, { bytes }: WriteAheadLog): number {
    const free = this.free();
    const log = Math.max(0, bytes() + need - fileBytes(this.files.log));
    const pages = Math.max(0, need - this.count('freelist_count') * PAGE_BYTES);
    return free - this.growth() - log - pages - MARGIN;
  }

  private fill(): boolean {
    let file: number | undefined;
    try {
      file = openSync(this.reserve, 'w');
      const zeros = Buffer.alloc(Math.min(MIB, this.reserveBytes));
      for (let left = this.reserveBytes; left > 0;) left -= writeSync(file, zeros, 0, Math.min(left, zeros.length));
      fsyncSync(file);
      return true;
    } catch {
      // Another process used up the free space in the meantime.
      rmSync(this.reserve, { force: true });
      return false;
    } finally {
      if (file !== undefined) closeSync(file);
    }
  }
}
