/** What one service has waiting and in transit, in bytes, and how much of it the link carries. */
class ServiceLoad {
  waiting = 0;
  transit = 0;
  /** Bytes that have left the link since `measuredFrom`. */
  carried = 0;
  measuredFrom = 0;
  /** The last time at which something was waiting. */
  waitedAt = Number.NEGATIVE_INFINITY;
  /** The measurement outlasts a backlog that ends before this time. */
  keptUntil = Number.NEGATIVE_INFINITY;
}

/** Predicts the delay of each service's next post or push in one lane of a link. */
export class LinkBacklog {
  /** Only the services that are using the link, because a rate means nothing while the link is idle. */
  private readonly services = new Map<number, ServiceLoad>();

  /** @param maxDelay `cluster.maxLinkDelay`, in ms. */
  constructor(private readonly maxDelay: number) {}

  add(code: number, bytes: number, now: number): void {
    const load = this.loadOf(code);
    // A short pause of the backlog must not discard the measurement, or each would let in another flood.
    if (load.waiting === 0 && now - load.waitedAt >= this.maxDelay) {
      load.carried = 0;
      load.measuredFrom = now;
    }
    load.waiting += bytes;
  }

  remove(code: number, bytes: number, now: number): void {
    const load = this.loadOf(code);
    load.waiting -= bytes;
    load.waitedAt = now;
    this.release(code, load);
  }

  beginTransit(code: number, bytes: number): void {
    this.loadOf(code).transit += bytes;
  }

  endTransit(code: number, bytes: number): void {
    const load = this.loadOf(code);
    load.transit -= bytes;
    load.carried += bytes;
    this.release(code, load);
  }

  /** Whether a service has more waiting and in transit than the link has lately carried of it within the maximum delay. */
  isFull(code: number, now: number): boolean {
    const { maxDelay } = this;
    const load = this.services.get(code);
    if (load === undefined || load.waiting === 0 || now - load.measuredFrom < maxDelay) return false;
    const rate = load.carried / (now - load.measuredFrom);
    if (now - load.measuredFrom > 2 * maxDelay) {
      load.carried = rate * maxDelay;
      load.measuredFrom = now - maxDelay;
    }
    return load.waiting + load.transit > rate * maxDelay;
  }

  /** Keeps a service's measurement if its backlog ends within the maximum delay. */
  keep(code: number, now: number): void {
    this.loadOf(code).keptUntil = now + this.maxDelay;
  }

  /** Number of bytes that a service has waiting. */
  waiting(code: number): number {
    return this.services.get(code)?.waiting ?? 0;
  }

  private loadOf(code: number): ServiceLoad {
    return this.services.get(code) ?? this.services.set(code, new ServiceLoad()).get(code)!;
  }

  private release(code: number, { waiting, transit, waitedAt, keptUntil }: ServiceLoad): void {
    if (waiting + transit === 0 && waitedAt >= keptUntil) this.services.delete(code);
  }
}
