import type { ClusterOptions } from '../ports.js';

/**
 * A node stops serving streams after this fraction of its lease duration or grace period. Stopping early allows for
 * clock drift between nodes.
 */
const FENCE_FRACTION = 0.8;

/**
 * Decides whether this node must stop serving streams (be fenced) because other nodes may consider it dead. With the
 * setting `alone: "keep"`, the node keeps serving while the lease store is unreachable.
 */
export class Fence {
  /** Send time of the last confirmed lease renewal, in ms. */
  private renewedAt = Number.NEGATIVE_INFINITY;
  private disconnectedAt: number | undefined = undefined;
  /** Time of the first disconnect since the last renewal. Without a renewal, other nodes may not notice a reconnect. */
  private absentSince: number | undefined = undefined;
  /**
   * Time at which this node reconnected to the lease store after a long outage. The node may have been evicted, so it
   * waits for a lease renewal sent after this time.
   */
  private reconnectedAt: number | undefined = undefined;
  /**
   * Time of the last timer tick, in ms. `wokeAt` is the time at which the process last resumed after being suspended.
   */
  private lastTickAt: number;
  private wokeAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly cluster: ClusterOptions,
    now: number,
  ) {
    this.lastTickAt = now;
  }

  /**
   * Records a timer tick. Returns true if the previous tick was so long ago that the process must have been suspended.
   */
  tick(now: number): boolean {
    const paused = this.wasPaused(now);
    if (paused) this.wokeAt = now;
    this.lastTickAt = now;
    return paused;
  }

  private wasPaused(now: number): boolean {
    return now - this.lastTickAt > this.cluster.lease * (1 - FENCE_FRACTION);
  }

  disconnected(now: number): void {
    this.absentSince ??= now;
    this.disconnectedAt ??= this.absentSince;
  }

  connected(now: number): void {
    if (this.isPartitioned(now)) this.reconnectedAt = now;
    this.disconnectedAt = undefined;
  }

  private isPartitioned(now: number): boolean {
    return this.disconnectedAt !== undefined && now - this.disconnectedAt > this.cluster.grace * FENCE_FRACTION;
  }

  /** Records a confirmed lease renewal, which proves that this node had not been evicted at `sentAt`. */
  renewed(sentAt: number): void {
    this.renewedAt = Math.max(this.renewedAt, sentAt);
    if (this.absentSince !== undefined && sentAt >= this.absentSince) this.absentSince = undefined;
    if (this.reconnectedAt !== undefined && sentAt >= this.reconnectedAt) this.reconnectedAt = undefined;
  }

  sinceRenewal(now: number): number {
    return now - this.renewedAt;
  }

  /** Whether the last lease renewal is so old that the lease may have expired. */
  isExpired(now: number): boolean {
    return now - this.renewedAt > this.cluster.lease * FENCE_FRACTION;
  }

  /** Whether the other nodes may have found this one absent for the grace period. */
  get isUnheard(): boolean {
    return (this.cluster.members.silence ?? 0) > this.cluster.grace * FENCE_FRACTION;
  }

  mayBeEvicted(now: number): boolean {
    return this.isExpired(now) || this.reconnectedAt !== undefined || this.isPartitioned(now);
  }

  /**
   * Whether at most one renewal is overdue. When NATS fails for all nodes, this ends on every node before the lease of
   * any has expired.
   */
  isFresh(now: number): boolean {
    return now - this.renewedAt <= this.cluster.lease / 2;
  }

  /**
   * Whether this node must stop serving streams. The result is never cached, so it is correct immediately after the
   * process resumes from a suspension.
   */
  isFenced(now: number): boolean {
    const { alone, grace } = this.cluster;
    if (alone === 'stop') return this.mayBeEvicted(now);
    // With the setting `alone: "keep"`, this node keeps serving after its lease has expired, unless the process was
    // suspended. During a suspension, the other nodes may have taken over its streams.
    return this.isExpired(now) && (this.wasPaused(now) || now - this.wokeAt < grace);
  }
}
