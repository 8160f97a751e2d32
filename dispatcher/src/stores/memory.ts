import { TrunklineError } from '@trunkline/proto/errors';
import type { Range } from '../queues/ranges.js';
import type { Chunk, Commit, Store, StoreContents } from '../queues/storage/store.js';
import { MemoryImage } from './memory-image.js';

/** A store that keeps its data in memory. The data is lost when the process exits. */
export class MemoryStore implements Store {
  private readonly image = new MemoryImage();
  private failure: unknown = undefined;
  private state: 'new' | 'open' | 'closed' = 'new';

  async open(): Promise<StoreContents> {
    if (this.state !== 'new') throw new TrunklineError('STORE_FAILED', 'the store has already been opened');
    this.state = 'open';
    return { records: new Map(), queues: [], damages: [] };
  }

  commit(commit: Commit): Promise<void> {
    try {
      this.check();
      if (this.failure === undefined) {
        this.image.apply(commit);
        return Promise.resolve();
      }
    } catch (error) {
      this.failure = error;
    }
    const failed = Promise.reject(this.failure);
    // Keep failing later commits until the caller has seen this failure, since they may depend on the failed commit.
    failed.catch(() => {
      this.failure = undefined;
    });
    return failed;
  }

  async read(queue: number, from: number, maxBytes: number, only?: readonly Range[]): Promise<readonly Chunk[]> {
    this.check();
    return this.image.queues.get(queue)?.read(from, maxBytes, only) ?? [];
  }

  async usage(): Promise<{ bytes: number; free: undefined }> {
    this.check();
    return { bytes: this.image.bytes, free: undefined };
  }

  async close(): Promise<void> {
    this.state = 'closed';
  }

  private check(): void {
    if (this.state !== 'open') throw new TrunklineError('STORE_FAILED', 'the store is not open');
  }
}
