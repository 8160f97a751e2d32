import type { Declaration } from './declaration.js';
import type { Queue } from './queue.js';

/**
 * A queue and its declaration.
 * @internal
 */
export interface QueueEntry {
  readonly queue: Queue;
  declaration: Declaration;
  /** False for a queue that was taken out of the configuration. It keeps its messages and takes part in nothing. */
  served: boolean;
  /** Whether the store has a record of the queue, or gets one with the next commit. */
  recorded: boolean;
}

/** Finds queues by service code, by the name that AMQP clients know, and by themselves. */
export class QueueDirectory {
  private readonly byCode = new Map<number, QueueEntry>();
  private readonly byQueue = new Map<Queue, QueueEntry>();
  /** By virtual host, then by name. */
  private readonly byName = new Map<string, Map<string, QueueEntry>>();
  /** The code that was free last. */
  private lastFree = 0;

  get size(): number {
    return this.byCode.size;
  }

  [Symbol.iterator](): Iterator<QueueEntry> {
    return this.byCode.values();
  }

  find(code: number): QueueEntry | undefined {
    return this.byCode.get(code);
  }

  of(queue: Queue): QueueEntry | undefined {
    return this.byQueue.get(queue);
  }

  named(vhost: string, name: string): QueueEntry | undefined {
    return this.byName.get(vhost)?.get(name);
  }

  add(entry: QueueEntry): void {
    this.byCode.set(entry.declaration.code, entry);
    this.byQueue.set(entry.queue, entry);
    this.addName(entry);
  }

  delete(entry: QueueEntry): void {
    this.byCode.delete(entry.declaration.code);
    this.byQueue.delete(entry.queue);
    this.deleteName(entry);
  }

  /** Gives a queue another declaration, with the same code. */
  redeclare(entry: QueueEntry, declaration: Declaration): void {
    this.deleteName(entry);
    entry.declaration = declaration;
    this.addName(entry);
  }

  private addName(entry: QueueEntry): void {
    const { amqp } = entry.declaration;
    if (amqp === undefined) return;
    let names = this.byName.get(amqp.vhost);
    if (names === undefined) {
      names = new Map();
      this.byName.set(amqp.vhost, names);
    }
    names.set(amqp.name, entry);
  }

  private deleteName(entry: QueueEntry): void {
    const { amqp } = entry.declaration;
    const names = amqp && this.byName.get(amqp.vhost);
    if (amqp === undefined || names?.get(amqp.name) !== entry) return;
    names.delete(amqp.name);
    if (names.size === 0) this.byName.delete(amqp.vhost);
  }

  /** A code of a range that no queue has. Codes are used in turn, so one that has become free is not used again at once. */
  freeCode(from: number, to: number): number | undefined {
    const start = this.lastFree >= from && this.lastFree < to ? this.lastFree + 1 : from;
    for (let step = 0; step <= to - from; step++) {
      const code = from + ((start - from + step) % (to - from + 1));
      if (this.byCode.has(code)) continue;
      this.lastFree = code;
      return code;
    }
    return undefined;
  }
}
