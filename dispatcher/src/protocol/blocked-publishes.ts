import { Fifo } from '@trunkline/proto';
import { MAX_UNSTORED, type MemoryBudget } from '../memory/budget.js';
import type { Peer } from '../peers/peer.js';
import type { Queue } from '../queues/index.js';

interface BlockedRun {
  readonly bytes: number;
  readonly publish: () => void;
}

/**
 * Applies backpressure to native publishers during a memory alarm. Their messages wait here unconfirmed, and the credit
 * for them is not returned, so each session stops at its receive window. Publishes to durable queues are not blocked,
 * because storing a message on disk releases its memory.
 */
export class BlockedPublishes {
  /** The blocked message batches of each session. The map is in round-robin order. */
  private readonly blocked = new Map<Peer, Fifo<BlockedRun>>();
  /** Sessions whose receive window is reserved in the memory budget. */
  private readonly publishers = new WeakSet<Peer>();
  private waiting = false;

  constructor(
    private readonly memory: MemoryBudget,
    private readonly receiveWindow: number,
  ) {}

  /**
   * Whether there is no memory for further publishes. Credit that was granted cannot be revoked, so the receive windows of
   * many publishers can add up to more than the memory limit.
   */
  get isOverloaded(): boolean {
    const { publishing, blocked, limit } = this.memory;
    return publishing.bytes + blocked.bytes > limit * MAX_UNSTORED;
  }

  /**
   * Whether a publish must wait. Once one publish of a session waits, all later ones wait too, to preserve their order.
   */
  blocks(peer: Peer, queue: Queue): boolean {
    if (this.blocked.size > 0 && this.blocked.has(peer)) return true;
    if (queue.durable) return false;
    // An HTTP request has no further data to send, and its body already counts against the budget.
    if (!this.publishers.has(peer) && peer.session.link.http === undefined) {
      this.publishers.add(peer);
      this.memory.reserve(this.receiveWindow);
    }
    return this.memory.isFull;
  }

  has(peer: Peer): boolean {
    return this.blocked.has(peer);
  }

  /** Calls `publish` when memory is available again, unless the session closes first. */
  add(peer: Peer, bytes: number, publish: () => void): void {
    const runs = this.blocked.get(peer) ?? new Fifo<BlockedRun>();
    this.blocked.set(peer, runs);
    runs.push({ bytes, publish });
    this.memory.blocked.add(bytes);
    this.wait();
  }

  private wait(): void {
    if (this.waiting) return;
    this.waiting = true;
    this.memory.whenAvailable(() => this.resume());
  }

  private resume(): void {
    this.waiting = false;
    for (const [peer, runs] of this.blocked) {
      if (this.memory.isFull) {
        this.wait();
        return;
      }
      const { bytes, publish } = runs.shift()!;
      this.blocked.delete(peer);
      if (runs.size > 0) this.blocked.set(peer, runs);
      this.memory.blocked.add(-bytes);
      publish();
    }
  }

  /** Drops the session's blocked messages. They are unconfirmed, so the publisher sends them again after reconnecting. */
  closed(peer: Peer): void {
    if (this.publishers.delete(peer)) this.memory.reserve(-this.receiveWindow);
    const runs = this.blocked.get(peer);
    this.blocked.delete(peer);
    while (runs !== undefined && runs.size > 0) this.memory.blocked.add(-runs.shift()!.bytes);
  }
}
