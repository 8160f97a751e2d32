/**
 * The time that a peer's PING gives itself: when nothing comes from it for so long, it is gone, and its connection may stand for
 * hours yet.
 */
export class TimeToLive {
  /** Something came since the timer last looked. To be set for each chunk, which is cheaper than a timer that begins anew. */
  received = false;
  private limitMs = 0;
  private timer: NodeJS.Timeout | undefined = undefined;

  constructor(private readonly over: () => void) {}

  /** What the last PING said; 0: no limit. */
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
    this.timer = this.limitMs === 0 ? undefined : setTimeout(() => this.look(), this.limitMs).unref();
  }

  private look(): void {
    // after a long turn of this process timers come first: what arrived meanwhile is read before the peer is judged
    setImmediate(() => {
      if (this.limitMs === 0) return;
      if (this.received) this.begin();
      else this.over();
    });
  }
}
