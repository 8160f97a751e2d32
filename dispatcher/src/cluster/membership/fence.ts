import type { ClusterOptions } from '../ports.js';

/** A node gives up what it owns after this part of the time in which nobody takes it over: clocks differ. */
const EARLY = 0.8;

/**
 * Whether the others may think that this node is gone. Then it owns nothing, unless it is to keep everything while leases are
 * out of reach (`alone`).
 */
export class Fence {
  /** When the renewal was sent that was last confirmed. */
  private renewedAt = Number.NEGATIVE_INFINITY;
  private disconnectedAt: number | undefined = undefined;
  /** Only a renewal that was sent since then shows that nobody has given up this node. */
  private doubtedAt: number | undefined = undefined;
  /** When this process last looked at the clock, and when it last went on after it had stood still. */
  private lookedAt: number;
  private wokeAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly cluster: ClusterOptions,
    now: number,
  ) {
    this.lookedAt = now;
  }

  /** The process is at work. Called often. Returns whether it had stood still for long. */
  tick(now: number): boolean {
    const stood = this.wasPaused(now);
    if (stood) this.wokeAt = now;
    this.lookedAt = now;
    return stood;
  }

  private wasPaused(now: number): boolean {
    return now - this.lookedAt > this.cluster.lease * (1 - EARLY);
  }

  disconnected(now: number): void {
    this.disconnectedAt ??= now;
  }

  connected(now: number): void {
    if (this.isCut(now)) this.doubtedAt = now;
    this.disconnectedAt = undefined;
  }

  private isCut(now: number): boolean {
    return this.disconnectedAt !== undefined && now - this.disconnectedAt > this.cluster.grace * EARLY;
  }

  /** A renewal was confirmed: nobody had given up this node by then. */
  renewed(sentAt: number): void {
    this.renewedAt = Math.max(this.renewedAt, sentAt);
    if (this.doubtedAt !== undefined && sentAt >= this.doubtedAt) this.doubtedAt = undefined;
  }

  /** Whether the lease could not be renewed for so long that it may be over. */
  isOver(now: number): boolean {
    return now - this.renewedAt > this.cluster.lease * EARLY;
  }

  /** It looks at the clock each time: a process that stood still must not go on as if nothing was. */
  isFenced(now: number): boolean {
    const { alone, grace } = this.cluster;
    const isOver = this.isOver(now);
    if (alone === 'stop') return isOver || this.doubtedAt !== undefined || this.isCut(now);
    // leases may be out of reach, which stops nothing; but while this process stood still the others went on
    return isOver && (this.wasPaused(now) || now - this.wokeAt < grace);
  }
}
