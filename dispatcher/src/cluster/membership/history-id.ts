import type { Lease } from '../ports.js';

/** Stands behind the name of a history that the first node has proposed, and that is not used yet. */
const PROPOSED = '?';

/**
 * The name of the history that all nodes share. The first node of an empty cluster chooses it, and everybody who comes later
 * takes it over. Of several that begin together the one counts whose lease was written first.
 */
export class HistoryId {
  onRenamed: () => void = () => {};
  private isFixed = false;

  /** @param name 8 bytes in hexadecimal digits, used if this node is the first */
  constructor(public name: string) {}

  /** As the own lease says it. */
  get text(): string {
    return this.isFixed ? this.name : this.name + PROPOSED;
  }

  /** Looks what the others have, as long as this node has not joined. */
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

  /** This node has joined. */
  commit(): void {
    this.isFixed = true;
  }

  /** It joins again: meanwhile no node may have been left, and the next one has begun another history. */
  invalidate(): void {
    this.isFixed = false;
  }
}
