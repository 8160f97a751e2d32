import { type FaultListener, reportFault } from '../fault.js';

/**
 * An object with buffered output.
 * @internal
 */
export interface Flushable {
  flush(): void;
}

/**
 * Combines outgoing messages into fewer writes. While the transport delivers a group of received batches (from
 * `beginStep` to `endStep`), output is buffered until the group ends. At other times, output is flushed in a microtask.
 * @internal
 */
export class Flusher {
  private dirty: Flushable[] = [];
  private inStep = false;
  private scheduled = false;
  private flushing = false;
  private readonly run = () => {
    this.scheduled = false;
    if (!this.inStep) this.flush();
  };

  /**
   * @param defer Schedules a function to run after the current code, in the same event-loop iteration. Normally
   * `queueMicrotask`.
   */
  constructor(
    private readonly defer: (run: () => void) => void,
    private readonly onFault?: FaultListener,
  ) {}

  /** Schedules a flush of `item`. Do not add the same item again before it has been flushed. */
  add(item: Flushable): void {
    this.dirty.push(item);
    if (!this.inStep && !this.scheduled) {
      this.scheduled = true;
      this.defer(this.run);
    }
  }

  beginStep(): void {
    this.inStep = true;
  }

  endStep(): void {
    this.inStep = false;
    this.flush();
  }

  /** Flushes all scheduled items, even if some throw. A nested call during a flush does nothing. */
  flush(): void {
    if (this.flushing) return;
    this.flushing = true;
    const errors: unknown[] = [];
    while (this.dirty.length > 0) {
      const items = this.dirty;
      this.dirty = [];
      for (let index = 0; index < items.length; index++) {
        try {
          items[index]!.flush();
        } catch (error) {
          errors.push(error);
        }
      }
    }
    this.flushing = false;
    for (const error of errors) reportFault(this.onFault, error);
  }
}
