/** New keys prolong the wait up to this multiple of its length. */
const MAX_WAITS = 3;
/** Minimum interval for checking whether the command's lines can arrive again, in ms. */
const MIN_POLL = 100;

/** Ends the load of a command whose lines are responses as they are. Such a command cannot mark the end of its keys. */
export class LineWait {
  /** Whether a line waits for credit, so that the command's silence means nothing. */
  isBlocked = false;
  private seen: Set<string> | undefined = new Set();
  private timer: NodeJS.Timeout | undefined = undefined;
  private endsAt = 0;

  /** @param length Time without a new key after which the load ends, in ms. */
  constructor(
    private readonly length: number,
    private readonly onEnd: () => void,
    private readonly isDown: () => boolean = () => false,
  ) {
    this.restart(length);
  }

  private restart(delay: number): void {
    this.endsAt = performance.now() + MAX_WAITS * this.length;
    this.schedule(delay);
  }

  private schedule(delay: number): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.expired(), delay).unref();
  }

  add(key: string): void {
    if (this.seen === undefined || this.seen.has(key)) return;
    this.seen.add(key);
    const left = this.endsAt - performance.now();
    if (left > 0) this.schedule(Math.min(this.length, left));
  }

  private expired(): void {
    if (this.isBlocked || this.isDown()) this.restart(Math.max(this.length, MIN_POLL));
    else {
      this.stop();
      this.onEnd();
    }
  }

  stop(): void {
    this.seen = undefined;
    clearTimeout(this.timer);
  }
}
