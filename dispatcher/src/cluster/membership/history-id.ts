import type { Lease } from '../ports.js';

/** Suffix that marks a history ID as proposed but not yet committed. */
const PROPOSED = '?';

/**
 * The random ID that all nodes use as the prefix of stream epochs. The first node of an empty cluster chooses the ID
 * and later nodes adopt it. If several nodes start together, the lease that was written first wins.
 */
export class HistoryId {
  onRenamed: () => void = () => {};
  private isFixed = false;

  /** @param name The ID to propose if this node is the first: 8 bytes in hexadecimal. */
  constructor(public name: string) {}

  /** The history ID as written in this node's lease. */
  get text(): string {
    return this.isFixed ? this.name : this.name + PROPOSED;
  }

  /** Adopts the history ID from the leases of other nodes. Does nothing once this node has joined. */
  learn(others: Iterable<{ readonly lease: Lease; readonly revision: number }>): void {
    if (this.isFixed) return;
    let first: string | undefined;
    let min = Number.POSITIVE_INFINITY;
    for (const { lease, revision } of others) {
      const isProposed = lease.history.endsWith(PROPOSED);
      const rank = isProposed ? revision : 0;
      if (rank >= min) continue;
      min = rank;
      first = isProposed ? lease.history.slice(0, -PROPOSED.length) : lease.history;
    }
    if (first === undefined || first === this.name) return;
    this.name = first;
    this.onRenamed();
  }

  /** Fixes the history ID once this node has joined the cluster. */
  commit(): void {
    this.isFixed = true;
  }

  /** Unfixes the history ID before a rejoin, because the cluster may have restarted with a new ID in the meantime. */
  invalidate(): void {
    this.isFixed = false;
  }
}
