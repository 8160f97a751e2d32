import type { ClusterOptions } from '../ports.js';

/** Fraction of the lease and grace periods after which a node fences itself. The margin allows for clock drift. */
const FENCE_FRACTION = 0.8;

/**
 * Decides whether this node is fenced because other nodes may consider it dead. A fenced node owns no streams. With
 * `alone: "keep"`, an unreachable lease store is not enough to fence the node.
 */
export class Fence {
  /** Send time of the last confirmed lease renewal, in ms. */
  private renewedAt = Number.NEGATIVE_INFINITY;
  private disconnectedAt: number | undefined = undefined;
  /** Reconnect time after a long outage. Only a renewal sent after this time proves that the node was not evicted. */
  private reconnectedAt: number | undefined = undefined;
  /** Time of the last tick, in ms. `wokeAt` is the time at which the process last resumed after a pause. */
  private lastTickAt: number;
  private wokeAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly cluster: ClusterOptions,
    now: number,
  ) {
    this.lastTickAt = now;
  }

  /** Records that the process is running. Returns true if the process was paused for long since the previous tick. */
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
    this.disconnectedAt ??= now;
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
    if (this.reconnectedAt !== undefined && sentAt >= this.reconnectedAt) this.reconnectedAt = undefined;
  }

  /** Whether the last lease renewal is so old that the lease may have expired. */
  isExpired(now: number): boolean {
    return now - this.renewedAt > this.cluster.lease * FENCE_FRACTION;
  }

  /**
   * Whether this node is fenced. Evaluated on every call, so a process that resumes after a pause is fenced at once.
   */
  isFenced(now: number): boolean {
    const { alone, grace } = this.cluster;
    const isExpired = this.isExpired(now);
    if (alone === 'stop') return isExpired || this.reconnectedAt !== undefined || this.isPartitioned(now);
    // An unreachable lease store does not fence the node. A paused process does, because other nodes kept running.
    return isExpired && (this.wasPaused(now) || now - this.wokeAt < grace);
  }
}
