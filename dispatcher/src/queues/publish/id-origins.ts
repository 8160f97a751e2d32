// A dead letter or a redriven job is a copy whose ID stays in the window of the queue that it was published to. The
// link from the copy to that publish lets an operator's removal of the copy free the ID. That requires the queue to have
// a sole reader, both when the job fails and when the copy is removed.

import { Timer } from '@trunkline/proto/internal';
import type { Queue } from '../queue.js';
import type { Range } from '../ranges.js';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** Interval at which the links of deleted copies and expired IDs are discarded, in ms. */
const SWEEP = 60_000;

/** The publish that has used up an ID. A later publish with the same ID has another sequence number. */
export interface IdOrigin {
  readonly queue: Queue;
  readonly sequence: number;
}

/** The origins of the IDs of one queue's copies, by the sequence number of the copy. */
export class IdOrigins {
  private readonly origins = new Map<number, IdOrigin>();
  private readonly timer = new Timer({ onTimer: () => this.sweep() });

  constructor(private readonly queue: Queue) {}

  of(sequence: number): IdOrigin | undefined {
    return this.origins.get(sequence);
  }

  add(sequence: number, origin: IdOrigin): void {
    if (this.queue.closed) return;
    this.remember(sequence, origin);
    this.write(sequence, origin, new RecordWriter().integer(origin.queue.id).integer(origin.sequence).finish());
  }

  /**
   * Loads one record. Returns false if its copy or its origin is not in the store.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  restore(sequence: number, bytes: Uint8Array, queues: ReadonlyMap<number, Queue>): boolean {
    const reader = new RecordReader(bytes);
    const [queue, original] = [queues.get(reader.integer()), reader.integer()];
    if (queue === undefined || original > queue.last || sequence > this.queue.last) return false;
    this.remember(sequence, { queue, sequence: original });
    return true;
  }

  /** Frees the IDs of the copies in a range. */
  release({ first, last }: Range): void {
    for (let sequence = first; sequence <= last && this.origins.size > 0; sequence++) {
      const origin = this.origins.get(sequence);
      if (origin === undefined) continue;
      if (origin.queue.groupSet.hasSoleReader)
        origin.queue.messageIds.release({ first: origin.sequence, last: origin.sequence });
      this.forget(sequence, origin);
    }
  }

  private remember(sequence: number, origin: IdOrigin): void {
    this.origins.set(sequence, origin);
    if (!this.timer.active) this.queue.timers.start(this.timer, SWEEP);
  }

  private forget(sequence: number, origin: IdOrigin): void {
    this.origins.delete(sequence);
    this.write(sequence, origin, null);
  }

  private write(sequence: number, origin: IdOrigin, record: Uint8Array | null): void {
    const { durable, host, id } = this.queue;
    if (durable && origin.queue.durable) host.record(`origin/${id}/${sequence}`, record);
  }

  private sweep(): void {
    const { queue, origins } = this;
    for (const [sequence, origin] of origins) {
      const isDeleted = sequence <= queue.floor || queue.removed.has(sequence);
      if (isDeleted || !origin.queue.messageIds.holds(origin.sequence)) this.forget(sequence, origin);
    }
    if (origins.size > 0) queue.timers.start(this.timer, SWEEP);
  }

  stop(): void {
    this.queue.timers.stop(this.timer);
  }

  /** Forgets all links of a deleted queue. */
  clear(): void {
    this.stop();
    for (const [sequence, origin] of this.origins) this.forget(sequence, origin);
  }
}
