import type { Declaration } from './declaration.js';
import type { Queue } from './queue.js';

/** A queue and its declaration. */
export interface QueueEntry {
  readonly queue: Queue;
  declaration: Declaration;
  /** False for an orphaned queue, which was removed from the configuration. Only operators can reach its messages. */
  served: boolean;
  /** Set once a configuration without the queue has been applied. Unlike `served`, it survives a restart. */
  orphaned?: boolean;
  /** Whether the queue has a record in the store, or will get one with the next commit. */
  recorded: boolean;
  /** Whether the queue was restored from a record of an earlier store format. */
  readonly outdated?: boolean;
  /**
   * Set for an AMQP queue that is not meant to last: `temporary` if it is exclusive or named by the server, otherwise
   * `autoDelete` if it is deleted when unused.
   */
  lifetime?: 'temporary' | 'autoDelete';
  /** Set for an AMQP queue that belongs to one connection. */
  exclusive?: boolean;
}

/** Indexes queues by service code, by AMQP name and by `Queue` instance. */
export class QueueDirectory {
  private readonly byCode = new Map<number, QueueEntry>();
  private readonly byQueue = new Map<Queue, QueueEntry>();
  /** Queues by virtual host and AMQP name. */
  private readonly byName = new Map<string, Map<string, QueueEntry>>();
  /** The service code that was allocated most recently. */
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

  /** Replaces a queue's declaration with one that has the same code. */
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

  /**
   * Returns an unused code from a range. Codes are allocated round-robin, so a released code is not reused immediately.
   */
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
