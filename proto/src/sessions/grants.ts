import { Timer, type TimerOwner } from '../timers.js';
import type { SessionContext } from './session-types.js';

/**
 * Number of processed bytes after which the receiver sends the peer more flow-control credit. A fast stream uses the
 * larger `FAST_CREDIT_STEP` instead, so that it needs fewer CREDIT messages.
 */
export const CREDIT_STEP = 32 * 1024;
const FAST_CREDIT_STEP = 1024 * 1024;
/** Minimum interval between CREDIT messages that grant less than `FAST_CREDIT_STEP` bytes, in milliseconds. */
const CREDIT_PAUSE = 20;

/** The receiving side of flow control: decides when to grant the peer more credit (PROTOCOL.md M-38). */
export class Grants implements TimerOwner {
  private consumed = 0;
  private announced: number;
  private stopped = false;
  /** Time at which the last CREDIT was sent. */
  private announcedAt = Number.NEGATIVE_INFINITY;
  /** Timer that delays a CREDIT message while the amount to grant is small. */
  private readonly timer = new Timer(this);

  constructor(
    private readonly context: SessionContext,
    /** Sends a CREDIT message with the new limit in bytes. */
    private readonly sendCredit: (limit: number) => void,
  ) {
    this.announced = context.limits.receiveWindow;
  }

  /** Records that `bytes` of received data have been processed, so that the peer may send that much more. */
  consume(bytes: number): void {
    this.consumed += bytes;
    this.onTimer();
  }

  onTimer(): void {
    const { limits, clock, timers } = this.context;
    const limit = this.consumed + limits.receiveWindow;
    const unannounced = limit - this.announced;
    const maxStep = limits.receiveWindow / 4;
    const little = unannounced < Math.min(FAST_CREDIT_STEP, maxStep);
    if (unannounced < Math.min(CREDIT_STEP, maxStep) || (little && this.timer.active) || this.stopped) return;
    const now = clock.now();
    const wait = this.announcedAt + CREDIT_PAUSE - now;
    if (little && wait > 0) {
      timers.start(this.timer, wait);
      return;
    }
    timers.stop(this.timer);
    this.announcedAt = now;
    this.announced = limit;
    this.sendCredit(limit);
  }

  /** Stops sending CREDIT messages when the session ends. */
  stop(): void {
    this.stopped = true;
    this.context.timers.stop(this.timer);
  }
}
