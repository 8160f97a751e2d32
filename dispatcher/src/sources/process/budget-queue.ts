import { BAN_PAUSE, type Budget } from './budget.js';
import type { Verdict } from './error-rules.js';
import { type SourceContext, SourceError, Timeout } from './source.js';

/** Maximum number of requests that wait for the budget, apart from polls. */
const MAX_WAITING = 10_000;

/** Something that waits for the budget. */
export interface Spender {
  /** Whether it still has a request to send. */
  isReady(): boolean;
  /** Called when the budget has paid for one request. */
  spend(): void;
}

/** The requests that wait for a budget. Polls, feeds and a module's requests share one queue, so that none starves. */
export class BudgetQueue {
  /** Called when the source begins a pause because of an error. */
  onPause = () => {};
  private readonly waiting = new Set<Spender>();
  private isAdmitting = false;
  private readonly nextTurn: Timeout;

  constructor(
    readonly budget: Budget,
    { timers }: SourceContext,
  ) {
    this.nextTurn = new Timeout(timers, () => this.admit());
  }

  /** Resolves when the budget has paid for one request. */
  turn(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.waiting.size >= MAX_WAITING) throw new SourceError('too many requests wait for the budget');
      const abort = () => this.waiting.delete(spender) && reject(signal.reason);
      const spender = { isReady: () => true, spend: () => resolve(signal.removeEventListener('abort', abort)) };
      signal.addEventListener('abort', abort);
      this.enqueue(spender);
    });
  }

  enqueue(spender: Spender): void {
    this.waiting.add(spender);
    if (!this.isAdmitting) this.admit();
  }

  /** Ends the wait for a budget that has gained requests. */
  wake(): void {
    if (this.nextTurn.active) this.nextTurn.start(0);
  }

  /** Applies the pause that a verdict asks for. Only an outage (5xx) leaves the pace as it is. */
  obey({ action, pause }: Verdict, status = 0): void {
    if (pause === undefined) return;
    if (action === 'pause' && status < 500) this.budget.slowDown();
    this.budget.pauseFor(pause, status === 403 || status === 418 ? BAN_PAUSE : undefined);
    if (action === 'pause') this.onPause();
  }

  close(): void {
    this.nextTurn.stop();
  }

  private admit(): void {
    this.isAdmitting = true;
    try {
      for (const spender of this.waiting) {
        const isReady = spender.isReady();
        const wait = isReady ? this.budget.take() : 0;
        if (wait > 0) {
          this.nextTurn.start(wait);
          return;
        }
        this.waiting.delete(spender);
        if (isReady) spender.spend();
      }
    } finally {
      this.isAdmitting = false;
    }
  }
}
