import type { ClusterOptions } from '../ports.js';

/** Fraction of the lease and grace periods after which a node fences itself. The margin allows for clock drift. */
const EARLY = 0.8;

/**
 * Decides whether this node is fenced because other nodes may consider it dead. A fenced node owns no streams. With
 * `alone: "keep"`, an unreachable lease store is not enough to fence the node.
 */
export class Fence {
  /** Send time of the last confirmed lease renewal, in ms. */
  private renewedAt = Number.NEGATIVE_INFINITY;
  private disconnectedAt: number | undefined = undefined;
  /** Reconnect time after a long outage. Only a renewal sent after this time proves that the node was not evicted. */
  private doubtedAt: number | undefined = undefined;
  /** Time of the last tick, in ms. `wokeAt` is the time at which the process last resumed after a pause. */
  private lookedAt: number;
  private wokeAt = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly cluster: ClusterOptions,
    now: number,
  ) {
    this.lookedAt = now;
  }

  /** Records that the process is running. Returns true if the process was paused for long since the previous tick. */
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

  /** Records a confirmed lease renewal, which proves that this node had not been evicted at `sentAt`. */
  renewed(sentAt: number): void {
    this.renewedAt = Math.max(this.renewedAt, sentAt);
    if (this.doubtedAt !== undefined && sentAt >= this.doubtedAt) this.doubtedAt = undefined;
  }

  /** Whether the last lease renewal is so old that the lease may have expired. */
  isOver(now: number): boolean {
    return now - this.renewedAt > this.cluster.lease * EARLY;
  }

  /**
   * Whether this node is fenced. Evaluated on every call, so a process that resumes after a pause is fenced at once.
   */
  isFenced(now: number): boolean {
    const { alone, grace } = this.cluster;
    const isOver = this.isOver(now);
    if (alone === 'stop') return isOver || this.doubtedAt !== undefined || this.isCut(now);
    // An unreachable lease store does not fence the node. A paused process does, because other nodes kept running.
    return isOver && (this.wasPaused(now) || now - this.wokeAt < grace);
  }
}
