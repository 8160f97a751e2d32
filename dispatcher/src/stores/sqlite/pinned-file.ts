import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { TrunklineError } from '@trunkline/proto/errors';

/**
 * Reads the database file for an online backup. While the file is pinned, the store runs no checkpoint, so the file
 * stays unchanged and new commits accumulate in the write-ahead log.
 */
export class PinnedFile {
  /** Stays open until the database is closed, because closing any descriptor of the file releases SQLite's lock. */
  private descriptor: number | undefined = undefined;
  private pin: { readonly bytes: number; buffer: Buffer } | undefined = undefined;
  /** The error that reads throw after the backup has ended. */
  private ended = new TrunklineError('STORE_FAILED', 'no backup is in progress');

  constructor(private readonly path: string) {}

  get active(): boolean {
    return this.pin !== undefined;
  }

  /** Called when the store opens, so that a backup can still read a file that is deleted later. */
  open(): number {
    this.descriptor ??= openSync(this.path, 'r');
    return this.descriptor;
  }

  /** Freezes the database file for a backup and returns its size in bytes. */
  start(): number {
    this.pin = { bytes: fstatSync(this.open()).size, buffer: Buffer.alloc(0) };
    return this.pin.bytes;
  }

  /** Returns a part of the file in Base64. The part is shorter than `length` only at the end of the file. */
  read(offset: number, length: number): string {
    const { pin } = this;
    if (pin === undefined) throw this.ended;
    const wanted = Math.max(0, Math.min(length, pin.bytes - offset));
    if (pin.buffer.length < wanted) pin.buffer = Buffer.alloc(wanted);
    for (let at = 0; at < wanted;) {
      const count = readSync(this.descriptor!, pin.buffer, at, wanted - at, offset + at);
      if (count === 0) throw new TrunklineError('STORE_DAMAGED', `${this.path} was truncated during the backup`);
      at += count;
    }
    return pin.buffer.toString('base64', 0, wanted);
  }

  end(reason: string): void {
    this.pin = undefined;
    this.ended = new TrunklineError('STORE_FULL', `the dispatcher cancelled the backup: ${reason}`);
  }

  close(): void {
    if (this.descriptor !== undefined) closeSync(this.descriptor);
    this.descriptor = undefined;
  }
}
