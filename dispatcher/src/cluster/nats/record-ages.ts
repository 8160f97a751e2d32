import type { SavedRecord } from '../../sources/records.js';
import { MAX_BYTES } from './lease-bucket.js';

/** Upper bound of what NATS stores per entry besides its data, in bytes. */
export const ENTRY_OVERHEAD = 300;

/** Measures how much has been written to the lease bucket since each record, because a full bucket drops its oldest entries. */
export class RecordAges {
  private bytes = 0;
  private readonly written = new Map<string, { readonly version: number; readonly at: number }>();

  /** Notes a change of the bucket. A record that is only written again does not count, or it would age the others. */
  add(length: number, record?: SavedRecord): void {
    if (record === undefined || record.version !== this.written.get(record.id)?.version)
      this.bytes += length + ENTRY_OVERHEAD;
    if (record !== undefined) this.written.set(record.id, { version: record.version, at: this.bytes });
  }

  /** The age of a record that was in the bucket before the watch began is unknown. */
  isOld(id: string): boolean {
    return this.bytes - (this.written.get(id)?.at ?? Number.NEGATIVE_INFINITY) > MAX_BYTES / 4;
  }

  clear(): void {
    this.written.clear();
  }
}
