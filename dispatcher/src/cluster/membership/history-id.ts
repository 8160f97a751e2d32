import type { Lease } from '../ports.js';

/** Suffix that a joining node appends to the cluster's random ID to show that the ID is only a proposal. */
const PROPOSED = '?';

/**
 * The random ID that all nodes of a cluster share. It is the prefix of every stream epoch (the ID of a stream's
 * sequence numbering). The first node chooses the ID and later nodes adopt it. If several nodes start together, the ID
 * in the earliest lease wins.
 */
export class HistoryId {
  onRenamed: () => void = () => {};
  private isFixed = false;
  /** The revision at which each lease was first seen, by incarnation, so that a rewritten proposal keeps its rank. */
  private firstSeen = new Map<string, number>();

  /** @param name The ID to propose if this node is the first: 8 bytes in hexadecimal. */
  constructor(public name: string) {}

  /** The cluster's random ID in the form that this node writes to its lease. */
  get text(): string {
    return this.isFixed ? this.name : this.name + PROPOSED;
  }

  /** Adopts the cluster's random ID from the leases of other nodes. Does nothing once this node has joined. */
  learn(others: Iterable<{ readonly lease: Lease; readonly revision: number }>): void {
    if (this.isFixed) return;
    let first: string | undefined;
    let min = Number.POSITIVE_INFINITY;
    const known = this.firstSeen;
    this.firstSeen = new Map();
    for (const { lease, revision } of others) {
      const since = Math.min(revision, known.get(lease.incarnation) ?? revision);
      this.firstSeen.set(lease.incarnation, since);
      const isProposed = lease.history.endsWith(PROPOSED);
      const rank = isProposed ? since : 0;
      if (rank >= min) continue;
      min = rank;
      first = isProposed ? lease.history.slice(0, -PROPOSED.length) : lease.history;
    }
    if (first === undefined || first === this.name) return;
    this.name = first;
    this.onRenamed();
  }

  /** Makes the cluster's random ID final once this node has joined. */
  commit(): void {
    this.isFixed = true;
  }

  /**
   * Marks the known cluster ID as provisional while this node rejoins, because the cluster may have restarted with a new
   * ID in the meantime.
   */
  invalidate(): void {
    this.isFixed = false;
  }
}
