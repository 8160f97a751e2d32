// The services that have recorded into a queue. The list is stored, because only it shows after a restart that a
// service has run without its `record` in the meantime.

import type { Queue } from './queue.js';
import { RecordReader, RecordWriter } from './storage/record-bytes.js';

export const servicesRecord = (queue: number): string => `recorded/${queue}`;

export class RecordedServices {
  /** Whether the recording is interrupted, by service code. */
  private readonly interrupted = new Map<number, boolean>();

  constructor(private readonly queue: Queue) {}

  codes(): Iterable<number> {
    return this.interrupted.keys();
  }

  /** Notes whether a service records into the queue. A recording that continues after an interruption gets a gap. */
  note(code: number, isRecorded: boolean): void {
    const { queue, interrupted } = this;
    const wasInterrupted = interrupted.get(code);
    if (wasInterrupted === !isRecorded) return;
    if (wasInterrupted) queue.ensureGaps().add();
    interrupted.set(code, !isRecorded);
    if (!queue.durable) return;
    const writer = new RecordWriter();
    for (const [each, isInterrupted] of interrupted) writer.integer(each).integer(isInterrupted ? 1 : 0);
    queue.host.record(servicesRecord(queue.id), writer.finish());
  }

  /** @throws TrunklineError STORE_DAMAGED if the record is malformed. */
  restore(bytes: Uint8Array): void {
    const reader = new RecordReader(bytes);
    while (!reader.done) this.interrupted.set(reader.integer(), reader.integer() === 1);
  }
}
