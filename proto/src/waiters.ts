import type { TrunklineError } from './errors.js';
import { aborted, onAbort } from './on-abort.js';
import { Timer, type Timers } from './timers.js';

interface Waiter<Value> {
  resolve(value: Value): void;
  reject(error: TrunklineError): void;
}

/**
 * Timeout for `Waiters.wait`.
 * @internal
 */
export interface WaitLimit {
  readonly timers: Timers;
  readonly ms: number;
  /** Creates the timeout error. It is called on expiry, so that the message can state the current cause. */
  readonly error: () => TrunklineError;
}

/**
 * A set of promises that wait for the same event. Each can be cancelled separately by an abort signal or a timeout.
 * @internal
 */
export class Waiters<Value = void> {
  private readonly waiting = new Set<Waiter<Value>>();

  get size(): number {
    return this.waiting.size;
  }

  /**
   * Waits for `resolve` or `reject`.
   * @throws TrunklineError ABORTED, the timeout error, or the error passed to `reject`.
   */
  wait(signal?: AbortSignal, limit?: WaitLimit): Promise<Value> {
    if (signal?.aborted) return Promise.reject(aborted(signal));
    return new Promise((resolve, reject) => {
      if (signal === undefined && limit === undefined) {
        this.waiting.add({ resolve, reject });
        return;
      }
      const done = () => {
        this.waiting.delete(waiter);
        unlisten?.();
        limit?.timers.stop(timer);
      };
      const waiter: Waiter<Value> = {
        resolve: (value) => {
          done();
          resolve(value);
        },
        reject: (error) => {
          done();
          reject(error);
        },
      };
      const timer = new Timer({ onTimer: () => waiter.reject(limit!.error()) });
      this.waiting.add(waiter);
      const unlisten = signal && onAbort(signal, () => waiter.reject(aborted(signal)));
      limit?.timers.start(timer, limit.ms);
    });
  }

  resolve(value: Value): void {
    for (const waiter of [...this.waiting]) waiter.resolve(value);
    this.waiting.clear();
  }

  reject(error: TrunklineError): void {
    for (const waiter of [...this.waiting]) waiter.reject(error);
    this.waiting.clear();
  }
}
