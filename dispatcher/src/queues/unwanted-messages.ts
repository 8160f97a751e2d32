import type { Group } from './groups/group.js';
import { LargeRanges } from './large-ranges.js';
import type { Queue } from './queue.js';

const CAUSE = 'every group skipped them: list each filtered group in the queue\'s "groups", or set "retain"';

/** Tracks the messages that no group's filter matches, to log their deletion. */
export class UnwantedMessages {
  private readonly sequences = new LargeRanges();
  private examinedUpTo = 0;

  constructor(private readonly queue: Queue) {}

  /** Called before a group skips a message. The first group to do so decides, because only it is sure to have the bytes. */
  skipped(by: Group, bytes: Uint8Array, at: number, sequence: number): void {
    if (sequence <= this.examinedUpTo || this.queue.removed.has(sequence)) return;
    this.examinedUpTo = sequence;
    for (const group of this.queue.allGroups()) if (group !== by && group.wants(bytes, at, sequence)) return;
    this.sequences.add(sequence, sequence);
  }

  /** Called when an operator removes messages, or when a new or changed group takes them after all. */
  forget(first: number, last: number): void {
    if (this.sequences.size > 0) this.sequences.remove(first, last);
  }

  deleted(first: number, last: number): void {
    const { sequences, queue } = this;
    const before = sequences.size;
    this.forget(first, last);
    queue.host.noteDeleted(queue, before - sequences.size, CAUSE);
  }
}
