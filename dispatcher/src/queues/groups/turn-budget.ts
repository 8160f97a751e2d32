import { Timer } from '@trunkline/proto/internal';
import type { Queue } from '../queue.js';

/** The timer that renews the budget starts only after this many messages, which spares a light load its cost. */
const NEGLIGIBLE = 64;

/**
 * Limits the messages that are handled in one turn of the event loop. A limit per call would not do, because Node.js
 * delivers the store's replies back to back, and each reply causes the next request.
 */
export class TurnBudget {
  private spent = 0;
  /** The queue's last message at the start of the turn. Each later one adds to the budget, so publishers cannot outrun it. */
  private lastBefore = 0;
  private timer: Timer | undefined = undefined;

  constructor(
    private readonly queue: Queue,
    private readonly limit: number,
    /** Called in the turn after the budget was used up. */
    private readonly resume: () => void,
  ) {}

  get isUsedUp(): boolean {
    return this.spent >= this.limit + this.queue.last - this.lastBefore;
  }

  spend(): void {
    if (++this.spent !== NEGLIGIBLE) return;
    this.timer ??= new Timer({ onTimer: () => this.renew() });
    this.lastBefore = this.queue.last;
    this.queue.timers.start(this.timer, 0);
  }

  private renew(): void {
    const mayHaveStopped = this.spent >= this.limit;
    this.spent = 0;
    if (mayHaveStopped) this.resume();
  }

  close(): void {
    if (this.timer !== undefined) this.queue.timers.stop(this.timer);
  }
}
