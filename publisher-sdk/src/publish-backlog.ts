import { Fifo, type TrunklineError } from '@trunkline/proto';

/** A published message that is waiting for its confirmation. */
export interface UnconfirmedPublish {
  /**
   * Buffer with the encoded message. Released on confirmation, because the entry may stay queued behind an older
   * unconfirmed one.
   */
  buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly deadline: number;
  sent: boolean;
  settled: boolean;
  stored(sequence: number): void;
  failed(error: TrunklineError): void;
}

/** The unconfirmed publishes to one queue, ordered by publish number. */
export class Backlog {
  private readonly entries = new Fifo<UnconfirmedPublish>();
  /** Publish number of the oldest entry. */
  first = 1;
  /** Publish number of the next entry to send in the current session. */
  next = 1;

  constructor(readonly code: number) {}

  /** Publish number that the next new entry gets. */
  get end(): number {
    return this.first + this.entries.size;
  }

  push(entry: UnconfirmedPublish): void {
    this.entries.push(entry);
  }

  at(number: number): UnconfirmedPublish | undefined {
    return this.entries.at(number - this.first);
  }

  /** Yields the entries that are neither confirmed nor failed. */
  *open(): Generator<UnconfirmedPublish> {
    for (const entry of this.entries.values()) if (!entry.settled) yield entry;
  }

  /** Removes settled entries from the front of the backlog. */
  shift(): void {
    while (this.entries.peek()?.settled) {
      this.entries.shift();
      this.first++;
    }
    this.next = Math.max(this.next, this.first);
  }
}
