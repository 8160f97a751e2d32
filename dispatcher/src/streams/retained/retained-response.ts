import { Flag, OFFSET, readU32, readU53 } from '@trunkline/proto/internal';

/** A response that is retained for late subscribers. Retained responses form a linked list in sequence order. */
export class RetainedResponse {
  older: RetainedResponse | undefined = undefined;
  newer: RetainedResponse | undefined = undefined;
  /**
   * Serial number of the newest snapshot reader that still needs this evicted response, or -1 if the response has not
   * been evicted.
   */
  lastReader = -1;

  constructor(readonly message: Uint8Array) {}

  get sequence(): number {
    return readU53(this.message, OFFSET.sequence);
  }

  get generation(): number {
    return readU32(this.message, OFFSET.generation);
  }

  get isRetained(): boolean {
    return this.lastReader < 0;
  }

  /** Whether the response is a tombstone that deletes its key. */
  get isRemoval(): boolean {
    return (this.message[OFFSET.flags]! & Flag.REMOVED) !== 0;
  }
}
