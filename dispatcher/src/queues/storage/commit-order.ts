import { Fifo } from '@trunkline/proto/internal';
import type { Queue } from '../queue.js';

/**
 * The durable queues that have changes to store, in round-robin order. The queues of wide fan-outs wait in a line of their own
 * and share every second turn, so that a publish to another queue does not wait for hundreds of them.
 */
export class CommitOrder {
  private readonly queues = new Set<Queue>();
  private readonly ordinary = new Fifo<Queue>();
  private readonly wide = new Fifo<Queue>();
  private isWideTurn = false;

  get size(): number {
    return this.queues.size;
  }

  [Symbol.iterator](): Iterator<Queue> {
    return this.queues.values();
  }

  add(queue: Queue): void {
    if (this.queues.has(queue)) return;
    this.queues.add(queue);
    this.ordinary.push(queue);
  }

  /** Removes and returns the queue whose turn it is. */
  take(): Queue | undefined {
    const { ordinary, wide } = this;
    while (ordinary.peek()?.publishBuffer.isWideFanOut) wide.push(ordinary.shift()!);
    const isWide = ordinary.size === 0 || (this.isWideTurn && wide.size > 0);
    this.isWideTurn = !isWide;
    const queue = (isWide ? wide : ordinary).shift();
    if (queue !== undefined) this.queues.delete(queue);
    return queue;
  }
}
