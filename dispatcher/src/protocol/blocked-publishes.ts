import { Fifo } from '@trunkline/proto/internal';
import { MAX_BLOCKED, MAX_UNSTORED, type MemoryBudget } from '../memory/budget.js';
import type { Peer } from '../peers/peer.js';
import type { Queue } from '../queues/index.js';

/** Heap size of a blocked batch with its callbacks, and of a session that waits for one, in bytes. */
const RUN_OVERHEAD = 1024;
const SESSION_OVERHEAD = 16 * 1024;

type Publish = (buffer: Uint8Array, start: number, end: number) => void;

/** The blocked message batches of one session for one queue. */
interface Backlog {
  readonly peer: Peer;
  readonly queue: Queue;
  readonly runs: Fifo<{ readonly bytes: Uint8Array; readonly publish: Publish }>;
}

/**
 * Applies backpressure to native publishers during a memory alarm. Their messages wait here unconfirmed, and the credit
 * for them is not returned, so each session stops at its receive window. Order is kept per queue, so a session's
 * publishes to other queues continue.
 */
export class BlockedPublishes {
  private readonly sessions = new Map<Peer, Map<Queue, Backlog>>();
  /** All backlogs, in round-robin order. */
  private readonly backlogs = new Set<Backlog>();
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

  /** Whether a publish must wait. Once one waits, the session's later publishes to that queue wait too. */
  blocks(peer: Peer, queue: Queue, bytes: number): boolean {
    if (queue.durable) return false;
    if (this.backlogs.size > 0 && this.sessions.get(peer)?.has(queue)) return true;
    // An HTTP request has no further data to send, and its body already counts against the budget.
    if (!this.publishers.has(peer) && peer.session.link.http === undefined) {
      this.publishers.add(peer);
      this.memory.reserve(this.receiveWindow);
    }
    return queue.lacksMemory(bytes);
  }

  has(peer: Peer): boolean {
    return this.sessions.has(peer);
  }

  /**
   * Calls `publish` when the queue has memory again, unless the session closes first. Returns false if there is no
   * memory to keep the messages until then.
   */
  add(peer: Peer, queue: Queue, messages: Uint8Array, publish: Publish): boolean {
    const { blocked, limit } = this.memory;
    if (blocked.bytes > limit * MAX_BLOCKED) return false;
    // A view would keep the whole received batch alive, including its messages for other queues.
    const bytes = messages.length < messages.buffer.byteLength ? new Uint8Array(messages) : messages;
    this.backlogOf(peer, queue).runs.push({ bytes, publish });
    blocked.add(bytes.length + RUN_OVERHEAD);
    this.wait();
    return true;
  }

  private backlogOf(peer: Peer, queue: Queue): Backlog {
    const queues = this.sessions.get(peer) ?? new Map<Queue, Backlog>();
    if (queues.size === 0) this.memory.blocked.add(SESSION_OVERHEAD);
    const backlog = queues.get(queue) ?? { peer, queue, runs: new Fifo() };
    this.sessions.set(peer, queues.set(queue, backlog));
    this.backlogs.add(backlog);
    return backlog;
  }

  private remove(backlog: Backlog): void {
    const { peer, queue, runs } = backlog;
    while (runs.size > 0) this.memory.blocked.add(-runs.shift()!.bytes.length - RUN_OVERHEAD);
    this.backlogs.delete(backlog);
    const queues = this.sessions.get(peer)!;
    queues.delete(queue);
    if (queues.size > 0) return;
    this.sessions.delete(peer);
    this.memory.blocked.add(-SESSION_OVERHEAD);
  }

  private wait(): void {
    if (this.waiting || this.backlogs.size === 0) return;
    this.waiting = true;
    this.memory.whenAvailable(() => this.resume());
  }

  private resume(): void {
    this.waiting = false;
    for (const backlog of this.backlogs) {
      const { queue, runs } = backlog;
      if (queue.lacksMemory(runs.peek()!.bytes.length)) continue;
      const { bytes, publish } = runs.shift()!;
      this.memory.blocked.add(-bytes.length - RUN_OVERHEAD);
      this.backlogs.delete(backlog);
      if (runs.size > 0) this.backlogs.add(backlog);
      else this.remove(backlog);
      publish(bytes, 0, bytes.length);
    }
    this.wait();
  }

  /** Drops the session's blocked messages. They are unconfirmed, so the publisher sends them again after reconnecting. */
  closed(peer: Peer): void {
    if (this.publishers.delete(peer)) this.memory.reserve(-this.receiveWindow);
    for (const backlog of this.sessions.get(peer)?.values() ?? []) this.remove(backlog);
  }
}
