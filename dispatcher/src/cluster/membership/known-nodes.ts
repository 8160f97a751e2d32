import type { ClusterOptions, Lease } from '../ports.js';

/** A node with a lease. */
export interface KnownNode {
  readonly lease: Lease;
  readonly revision: number;
  /** Since when it is there, by the clock, ms. */
  readonly since: number;
  /** When its lease was last written. */
  receivedAt: number;
  /** Since when it has no connection, and when that was last told. */
  absentSince: number | undefined;
  absentAt: number;
  /** Its lease is being removed. */
  removing: boolean;
}

/** The leases that there are. Finds nodes that are gone and removes their leases, unless they were renewed meanwhile. */
export class KnownNodes {
  private readonly nodes = new Map<string, KnownNode>();

  constructor(
    private readonly cluster: ClusterOptions,
    private readonly now: () => number,
  ) {}

  get size(): number {
    return this.nodes.size;
  }

  get(node: string): KnownNode | undefined {
    return this.nodes.get(node);
  }

  all(): IterableIterator<KnownNode> {
    return this.nodes.values();
  }

  /** The leases of the others. */
  *others(): Generator<Lease> {
    for (const { lease } of this.nodes.values()) if (lease.node !== this.cluster.node) yield lease;
  }

  clear(): void {
    this.nodes.clear();
  }

  set(node: string, revision: number, lease: Lease | undefined): void {
    if (lease === undefined) {
      this.nodes.delete(node);
      return;
    }
    const known = this.nodes.get(node);
    const now = this.now();
    const since = known?.lease.incarnation === lease.incarnation ? known.since : now;
    this.nodes.set(node, {
      lease,
      revision,
      since,
      receivedAt: now,
      absentSince: undefined,
      absentAt: 0,
      removing: false,
    });
  }

  /** Nobody could renew, or nobody was heard here: everybody has the whole time again. */
  restartWaits(): void {
    for (const known of this.nodes.values()) {
      known.receivedAt = this.now();
      known.absentSince = undefined;
    }
  }

  /** A node has no connection. */
  absent(node: string): void {
    const known = this.nodes.get(node);
    if (known === undefined) return;
    const { grace } = this.cluster;
    const now = this.now();
    // it was there in between
    if (known.absentSince === undefined || now - known.absentAt > grace / 2) known.absentSince = now;
    known.absentAt = now;
    if (now - known.absentSince >= grace) this.remove(known);
  }

  /** Gives up those whose lease is over. @param own incarnation of this node, which does not judge itself */
  tick(own: string): void {
    const now = this.now();
    for (const known of this.nodes.values()) {
      const { lease, receivedAt } = known;
      if (lease.incarnation !== own && now - receivedAt > lease.duration) this.remove(known);
    }
  }

  private remove(known: KnownNode): void {
    if (known.removing) return;
    known.removing = true;
    void this.cluster.members.remove(known.lease.node, known.revision).then(() => {
      known.removing = false;
    });
  }
}
