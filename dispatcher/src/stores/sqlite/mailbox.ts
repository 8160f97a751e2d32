import { CommitSlot, SLOT_BYTES } from './commit-slot.js';

/** Requests use the slots in turn, so a slot is free while fewer requests than this are unanswered. */
export const MAILBOX_SLOTS = 4;
const HEADER_BYTES = 8;

/**
 * The memory that the store shares with its worker thread. Requests have consecutive IDs, and the mailbox announces
 * each of them. A small commit is then in the slot for its ID, and any other request on the worker's message port.
 * This saves each thread about a tenth of its CPU time for a single publish.
 */
export class Mailbox {
  /** The low 32 bits of the newest request's ID. */
  private readonly newest: Int32Array;
  private readonly slots: readonly CommitSlot[];

  constructor(readonly memory = new SharedArrayBuffer(HEADER_BYTES + MAILBOX_SLOTS * SLOT_BYTES)) {
    this.newest = new Int32Array(memory, 0, 1);
    this.slots = Array.from(
      { length: MAILBOX_SLOTS },
      (_, at) => new CommitSlot(memory, HEADER_BYTES + at * SLOT_BYTES),
    );
  }

  slotFor(id: number): CommitSlot {
    return this.slots[id % MAILBOX_SLOTS]!;
  }

  /** Wakes the worker thread for a request that is in its slot or on the port. */
  announce(id: number): void {
    Atomics.store(this.newest, 0, id);
    Atomics.notify(this.newest, 0);
  }

  /** Blocks the thread for up to `ms`, and returns whether a request follows the one with this ID. */
  waitAfter(id: number, ms: number): boolean {
    Atomics.wait(this.newest, 0, id, ms);
    return Atomics.load(this.newest, 0) !== (id | 0);
  }

  /** Waits without a limit, and without blocking the thread. */
  async sleepAfter(id: number): Promise<void> {
    await Atomics.waitAsync(this.newest, 0, id).value;
  }
}
