/**
 * Enforces the time to live of a peer's ZMTP PING. A peer that sends nothing for that long is considered dead, although
 * its TCP connection could stay open for hours.
 */
export class TimeToLive {
  /** Whether data arrived since the last check. Setting this flag per chunk is cheaper than restarting a timer. */
  received = false;
  private limitMs = 0;
  private timer: NodeJS.Timeout | undefined = undefined;

  constructor(private readonly over: () => void) {}

  /** Sets the time to live from the latest PING, in milliseconds. 0 disables the timeout. */
  set(limitMs: number): void {
    if (limitMs === this.limitMs) return;
    this.limitMs = limitMs;
    this.begin();
  }

  end(): void {
    this.set(0);
  }

  private begin(): void {
    clearTimeout(this.timer);
    this.received = false;
    this.timer = this.limitMs === 0 ? undefined : setTimeout(() => this.check(), this.limitMs).unref();
  }

  private check(): void {
    // Timers run before I/O after a blocked event loop, so read pending input before deciding that the peer timed out.
    setImmediate(() => {
      if (this.limitMs === 0) return;
      if (this.received) this.begin();
      else this.over();
    });
  }
}
