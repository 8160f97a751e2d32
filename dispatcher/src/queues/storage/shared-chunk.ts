import type { MemoryAccount } from '../../memory/budget.js';
import { CachedChunk } from './cached-chunk.js';
import { OWN_FLAGS, stamp } from './stored-message.js';

/** Heap size of a `SharedMessages` object and its buffer object, in bytes. */
const OVERHEAD = 256;

/** Published messages that several queues reference instead of copying. The bytes count once, while they are referenced. */
export class SharedMessages {
  private references = 0;

  constructor(
    readonly bytes: Uint8Array,
    private readonly account: MemoryAccount,
  ) {}

  retain(): void {
    if (this.references++ === 0) this.account.add(this.bytes.length + OVERHEAD);
  }

  release(): void {
    if (--this.references === 0) this.account.add(-this.bytes.length - OVERHEAD);
  }
}

/**
 * A chunk of an in-memory queue whose messages are shared with other queues. Each queue numbers the messages differently,
 * so a reader gets a temporary copy with this queue's sequence numbers.
 */
export class SharedChunk {
  constructor(
    readonly first: number,
    readonly last: number,
    /** Total size of the messages, in bytes. */
    readonly size: number,
    /** The time at which the messages were stored. */
    private readonly time: number,
    readonly parts: readonly SharedMessages[],
  ) {}

  /** Returns a copy of the messages in the stored format. */
  open(): CachedChunk {
    const bytes = new Uint8Array(this.size);
    let at = 0;
    for (const part of this.parts) {
      bytes.set(part.bytes, at);
      at += part.bytes.length;
    }
    stamp(bytes, 0, at, { sequence: this.first, time: this.time, flags: OWN_FLAGS });
    return new CachedChunk(this.first, this.last, bytes);
  }
}
