import type { StoreIds } from '../ports.js';
import { MAX_BYTES, RECORD_KEY } from './lease-bucket.js';
import { ENTRY_OVERHEAD } from './record-ages.js';

/** Prefix of the keys that hold the ID of each home's store. The node's name follows. */
export const STORE_KEY = `${RECORD_KEY}store.`;

interface Entry {
  readonly id: string;
  readonly revision: number;
  /** The number of bytes that had been written to the bucket before. */
  readonly at: number;
}

/** Keeps the IDs of the homes' stores in the lease bucket, where they outlast the leases. */
export class BucketStoreIds implements StoreIds {
  private readonly entries = new Map<string, Entry>();
  private bytes = 0;

  /** @param write Writes a key, and with `revision` only if it has not changed since. */
  constructor(private readonly write: (key: string, value: string, revision?: number) => Promise<void>) {}

  get(node: string): string | undefined {
    return this.entries.get(node)?.id;
  }

  put(node: string, id: string): Promise<void> {
    return this.write(STORE_KEY + node, id);
  }

  /**
   * Notes a change of any key.
   * @param isNew False for an entry that was in the bucket before the watch began, and whose age is unknown.
   */
  received(key: string, revision: number, data: Uint8Array, isNew: boolean): void {
    this.bytes += data.length + ENTRY_OVERHEAD;
    if (!key.startsWith(STORE_KEY)) return;
    const node = key.slice(STORE_KEY.length);
    const at = isNew ? this.bytes : Number.NEGATIVE_INFINITY;
    if (data.length === 0) this.entries.delete(node);
    else this.entries.set(node, { id: new TextDecoder().decode(data), revision, at });
  }

  /** Writes old entries again, because a full bucket drops them. Any member does so, because their homes may be down. */
  refresh(): void {
    for (const [node, entry] of this.entries) {
      if (this.bytes - entry.at <= MAX_BYTES / 4) continue;
      this.write(STORE_KEY + node, entry.id, entry.revision).catch(() => {});
    }
  }

  clear(): void {
    this.entries.clear();
  }
}
