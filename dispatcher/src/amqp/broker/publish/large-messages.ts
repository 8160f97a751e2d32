import { Timer, type Timers } from '@trunkline/proto';
import type { MemoryBudget } from '../../../memory/budget.js';

/** Fraction of the memory limit up to which all connections may receive large messages at the same time. */
const SHARE = 1 / 16;
/** Interval between checks of whether a paused connection may resume, in milliseconds. */
const REVIEW_EVERY = 20;
/** A connection that has sent nothing for this many consecutive checks loses its turn to send a large message. */
const IDLE_REVIEWS = 25;

export interface LargeMessageSender {
  hasRead: boolean;
  /** Resumes reading if the connection is paused and may continue. */
  review(): void;
}

/**
 * Makes connections take turns at sending large messages and transactions, when those use too much memory together.
 * One connection must always be able to continue, because only a complete message releases its buffer.
 */
export class LargeMessages {
  /** The connections that buffer a large message or transaction. The first one has the turn. */
  private readonly senders = new Set<LargeMessageSender>();
  private idleReviews = 0;
  private readonly timer = new Timer({ onTimer: () => this.review() });

  constructor(
    private readonly memory: MemoryBudget,
    private readonly timers: Timers,
  ) {}

  add(sender: LargeMessageSender): void {
    this.senders.add(sender);
  }

  delete(sender: LargeMessageSender): void {
    this.senders.delete(sender);
  }

  /**
   * Whether a connection may continue to read a large message. If not, the connection is checked again periodically.
   */
  mayContinue(sender: LargeMessageSender): boolean {
    const { incoming, blocked, limit } = this.memory;
    const [first] = this.senders;
    if (blocked.bytes + (sender === first ? 0 : incoming.bytes) <= limit * SHARE) return true;
    if (!this.timer.active) this.timers.start(this.timer, REVIEW_EVERY);
    return false;
  }

  private review(): void {
    const [first] = this.senders;
    if (first === undefined) return;
    this.idleReviews = first.hasRead ? 0 : this.idleReviews + 1;
    first.hasRead = false;
    if (this.idleReviews >= IDLE_REVIEWS) {
      this.idleReviews = 0;
      this.senders.delete(first);
      this.senders.add(first);
    }
    for (const sender of [...this.senders]) sender.review();
  }

  close(): void {
    this.timers.stop(this.timer);
  }
}
