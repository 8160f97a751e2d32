import { LONGEST_TURN, type Resumable, type SessionContext, Timer, type TimerOwner } from '@trunkline/proto/internal';

/** Messages that start less than this time apart form a burst, in ms. */
const BURST_GAP = 1;

/**
 * Keeps a consumer from working through its buffer without yielding to the event loop, which sends the acknowledgements
 * and heartbeats. Awaiting a promise is no proof of a yield, so a slice lasts until a timer has fired.
 */
export class TimeSlice implements TimerOwner, Resumable {
  /** Whether the message that was admitted last has closely followed the one before it. */
  isBurst = false;
  private readonly timer = new Timer(this);
  private began = 0;
  private lastStart = Number.NEGATIVE_INFINITY;
  private isUsedUp = false;

  constructor(
    private readonly context: SessionContext,
    /** Called when messages may start again after `admit` has returned false. */
    private readonly onResume: () => void,
  ) {}

  /** Returns whether another message may start now. */
  admit(): boolean {
    if (this.isUsedUp) return false;
    const { clock, timers } = this.context;
    const now = clock.now();
    if (!this.timer.active) {
      this.began = now;
      timers.start(this.timer, LONGEST_TURN / 2);
    } else if (now - this.began >= LONGEST_TURN) {
      this.isUsedUp = true;
      return false;
    }
    this.isBurst = now - this.lastStart < BURST_GAP;
    this.lastStart = now;
    return true;
  }

  onTimer(): void {
    // Timers run before input is read. One more turn lets a RECALL arrive before the next message starts.
    if (this.isUsedUp) this.context.turns.add(this);
  }

  resume(): boolean {
    this.isUsedUp = false;
    this.onResume();
    return false;
  }

  stop(): void {
    this.context.timers.stop(this.timer);
    this.context.turns.remove(this);
    this.isUsedUp = false;
  }
}
