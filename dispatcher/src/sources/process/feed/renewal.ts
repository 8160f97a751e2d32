import { exponentialDelay } from '../../../core/backoff.js';
import { type SourceContext, Timeout } from '../source.js';

/** Bounds of the time from an unreadable message to the new subscription, in ms. */
const FIRST_DELAY = 1000;
const MAX_DELAY = 300_000;

export const RENEWING = 'reconnecting to fetch the current values';

/** Asks a feed for its state again after an unreadable message. The backoff protects a feed that keeps sending them. */
export class Renewal {
  private readonly timeout: Timeout;
  private count = 0;
  private renewedAt = 0;

  /** @param renew Returns false if nothing needs the state any more. */
  constructor(
    private readonly context: SourceContext,
    renew: () => boolean,
  ) {
    this.timeout = new Timeout(context.timers, () => {
      if (!renew()) return;
      this.count++;
      this.renewedAt = context.clock.now();
    });
  }

  schedule(): void {
    if (this.timeout.active) return;
    if (this.context.clock.now() - this.renewedAt > MAX_DELAY) this.count = 0;
    this.timeout.start(exponentialDelay(FIRST_DELAY, MAX_DELAY, this.count));
  }

  stop(): void {
    this.timeout.stop();
  }
}
