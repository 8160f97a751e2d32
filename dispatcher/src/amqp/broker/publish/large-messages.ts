import { Timer, type Timers } from '@trunkline/proto/internal';
import type { MemoryBudget } from '../../../memory/budget.js';

/** Fraction of the memory limit up to which all connections may receive large messages at the same time. */
const SHARE = 1 / 16;
/** Interval between checks of whether a paused connection may resume, in milliseconds. */
const REVIEW_EVERY = 20;
/** A connection that has sent nothing for this many consecutive checks loses its turn to send a large message. */
const IDLE_REVIEWS = 25;

export interface LargeMessageSender {
  hasRead: boolean;
  readonly paused: boolean;
  /** Whether the destination queues could take the incomplete message or transaction now. */
  readonly canStoreIncoming: boolean;
  /** Resumes reading if the connection is paused and may continue. */
  review(): void;
}

/**
 * Makes connections take turns at sending large messages and transactions, when those use too much memory together.
 * One connection must always be able to continue, because only a complete message releases its buffer.
 */
export class LargeMessages {
  /**
   * The connections that buffer a large message or transaction, in the order of their turns, each with the number of
   * consecutive checks in which it could have sent more but did not.
   */
  private readonly senders = new Map<LargeMessageSender, number>();
  private readonly timer = new Timer({ onTimer: () => this.review() });

  constructor(
    private readonly memory: MemoryBudget,
    private readonly timers: Timers,
  ) {}

  add(sender: LargeMessageSender): void {
    this.senders.set(sender, 0);
  }

  delete(sender: LargeMessageSender): void {
    // Pass the turn on at once if connections are waiting.
    if (this.senders.delete(sender) && this.timer.active) this.timers.start(this.timer, 0);
  }

  /**
   * Whether a connection may continue to read a large message. If not, the connection is checked again periodically.
   */
  mayContinue(sender: LargeMessageSender): boolean {
    const { incoming, blocked, limit } = this.memory;
    if (blocked.bytes + incoming.bytes <= limit * SHARE) return true;
    if (this.mayFinish(sender) && sender === this.current()) return true;
    if (!this.timer.active) this.timers.start(this.timer, REVIEW_EVERY);
    return false;
  }

  /** Whether there is room for the complete message, in its queues or among the blocked messages. */
  private mayFinish(sender: LargeMessageSender): boolean {
    return this.memory.blocked.bytes <= this.memory.limit * SHARE || sender.canStoreIncoming;
  }

  /** Returns the connection that has the turn. */
  private current(): LargeMessageSender | undefined {
    for (const [sender, idle] of this.senders) {
      if ((idle < IDLE_REVIEWS || sender.hasRead) && this.mayFinish(sender)) return sender;
    }
    return undefined;
  }

  private review(): void {
    const senders = [...this.senders];
    for (const [sender, before] of senders) {
      const idle = sender.hasRead || sender.paused ? 0 : before + 1;
      sender.hasRead = false;
      if (idle === IDLE_REVIEWS) this.senders.delete(sender);
      this.senders.set(sender, idle);
    }
    for (const [sender] of senders) sender.review();
  }

  close(): void {
    this.timers.stop(this.timer);
  }
}
