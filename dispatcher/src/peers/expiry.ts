import { MAX_DELAY, type Session, Timer, type TimerOwner } from '@trunkline/proto';
import type { Core } from '../core/core.js';

/** Closes a session when its token expires. The client can reconnect with a new token and resume. */
export class Expiry implements TimerOwner {
  private readonly timer = new Timer(this);
  private readonly end: number;

  /** @param after Time until the token expires, in ms. */
  constructor(
    private readonly session: Session,
    private readonly core: Core,
    after: number,
  ) {
    this.end = core.now() + Math.max(0, after);
    this.wait();
  }

  private wait(): void {
    this.core.context.timers.start(this.timer, Math.min(MAX_DELAY, this.end - this.core.now()));
  }

  onTimer(): void {
    if (this.core.now() < this.end) this.wait();
    // Do not close a session that is already shutting down, so that its last messages are still processed.
    else if (this.session.state === 'open') this.session.close('UNAUTHENTICATED', 'the token has expired', true);
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
  }
}
