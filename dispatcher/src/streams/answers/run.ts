// The wait of a run for the previous run of its request (PROTOCOL.md §32).
import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Stream } from '../stream.js';

/** The state of a stream that answers a request for the next run. */
export class Run implements TimerOwner {
  /** Set while the run waits for earlier ones. */
  private timer: Timer | undefined = undefined;

  constructor(
    private readonly stream: Stream,
    /** Whether only callers have joined. Otherwise the stream may be endless, unless it is known to be a call. */
    public hasOnlyCallers: boolean,
  ) {}

  get isWaiting(): boolean {
    return this.timer !== undefined;
  }

  /** Assigns the stream again after `ms`. */
  wait(ms: number): void {
    this.timer ??= new Timer(this);
    this.stream.core.context.timers.start(this.timer, ms);
  }

  stopWaiting(): void {
    if (this.timer !== undefined) this.stream.core.context.timers.stop(this.timer);
    this.timer = undefined;
  }

  onTimer(): void {
    const { stream } = this;
    // A reload may be about to end the stream.
    stream.core.bulkTasks.after(() => {
      if (this.isWaiting) stream.assign();
    });
  }
}
