import { Fifo, type TrunklineError } from '@trunkline/proto/internal';

/** A published message that is waiting for its confirmation. */
export interface UnconfirmedPublish {
  /**
   * Buffer that holds the encoded message. It is released as soon as the publish is confirmed, because this record
   * stays queued until all older publishes are confirmed too.
   */
  buffer: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly deadline: number;
  sent: boolean;
  settled: boolean;
  stored(sequence: number, isDuplicate?: boolean): void;
  failed(error: TrunklineError): void;
}

/**
 * The unconfirmed publishes to one queue, in order. Each has a consecutive publish number, which the queue uses for
 * deduplication.
 */
export class Backlog {
  private readonly entries = new Fifo<UnconfirmedPublish>();
  /**
   * The number that the publisher gave to the oldest unconfirmed message. A publisher numbers its messages to each
   * queue consecutively.
   */
  first = 1;
  /** Publisher-assigned number of the next message to send in the current session. */
  next = 1;

  constructor(readonly code: number) {}

  /** Number that the publisher will assign to the next new message. */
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

  /** Removes confirmed and failed publishes from the front of the backlog. */
  shift(): void {
    while (this.entries.peek()?.settled) {
      this.entries.shift();
      this.first++;
    }
    this.next = Math.max(this.next, this.first);
  }
}
