import { onAbort } from '@trunkline/proto/internal';
import { BAN_PAUSE, type Budget } from './budget.js';
import type { Verdict } from './error-rules.js';
import { Line } from './line.js';
import type { Outlet } from './outlet.js';
import { SourceError, type SourceParts, Timeout } from './source.js';
import { Triage } from './triage.js';

/** @limit Requests other than polls that wait for the budget | {count} | The stream is stale, or the fetch fails. */
const MAX_WAITING = 10_000;

/** Something that waits for the budget. */
export interface Spender {
  /** Whether it still has a request to send. */
  isReady(): boolean;
  /** Called when the budget has paid for one request. */
  spend(): void;
}

/** The first connection of an event stream. */
export interface Opening {
  readonly outlets: readonly Outlet[];
  /** Called with each further stream. */
  onJoin: ((outlet: Outlet) => void) | undefined;
}

/** The requests that wait for a budget. Polls, feeds and a module's requests share one queue, so that none starves. */
export class BudgetQueue {
  /** Called when the source begins a pause because of an error. */
  onPause = () => {};
  private readonly waiting = new Line<Spender>();
  private readonly triage: Triage<Spender>;
  /** Whether the last turn went to the first connection of an event stream. */
  private wasOpening = false;
  private isAdmitting = false;
  private readonly nextTurn: Timeout;

  constructor(
    readonly budget: Budget,
    parts: SourceParts,
  ) {
    this.nextTurn = new Timeout(parts.context.timers, () => this.admit());
    this.triage = new Triage<Spender>(this.waiting, parts, '"budget"');
  }

  /** Resolves when the budget has paid for one request. */
  turn(signal: AbortSignal, opening?: Opening): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      if (this.waiting.size >= MAX_WAITING) throw new SourceError('too many requests wait for the budget');
      const unlisten = onAbort(signal, () => {
        this.waiting.delete(spender);
        this.triage.delete(spender);
        reject(signal.reason);
      });
      const spender = { isReady: () => true, spend: () => resolve(unlisten()) };
      if (opening !== undefined) {
        this.triage.add(spender, opening.outlets);
        opening.onJoin = (outlet) => this.triage.join(spender, outlet);
      }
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

  /** All polls together have one place in the queue, so an overload of event streams gets only every other turn. */
  private next(): Spender | undefined {
    const { waiting, triage } = this;
    triage.review();
    if (triage.isOverloaded && this.wasOpening) for (const spender of waiting) if (!triage.has(spender)) return spender;
    return waiting.first ?? triage.spare;
  }

  private admit(): void {
    this.isAdmitting = true;
    try {
      for (let spender = this.next(); spender !== undefined; spender = this.next()) {
        const isReady = spender.isReady();
        const wait = isReady ? this.budget.take() : 0;
        if (wait > 0) {
          this.nextTurn.start(wait);
          return;
        }
        this.waiting.delete(spender);
        if (!isReady) continue;
        this.wasOpening = this.triage.has(spender);
        this.triage.start(spender);
        spender.spend();
      }
    } finally {
      this.isAdmitting = false;
    }
  }
}
