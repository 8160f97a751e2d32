import type { ClusterOptions, Lease } from '../ports.js';
import { requestHash, spans } from './owner-table.js';

/** A cluster node that holds a lease. */
export interface KnownNode {
  readonly lease: Lease;
  readonly revision: number;
  /** Time at which the node was first seen after it last joined the cluster, in ms. */
  readonly since: number;
  /** Time at which the node's last lease renewal was received, in ms. */
  receivedAt: number;
  /** Time of the first report that the node is disconnected from the lease store. `absentAt` is the latest report. */
  absentSince: number | undefined;
  absentAt: number;
  /** Whether a request to remove the node's lease is in flight. */
  removing: boolean;
}

/** Tracks the leases of all nodes. Evicts a dead node by removing its lease, unless the lease was renewed meanwhile. */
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

  /** Yields the leases of all other nodes. */
  *others(): Generator<Lease> {
    for (const { lease } of this.nodes.values()) if (lease.node !== this.cluster.node) yield lease;
  }

  /** Returns the other nodes that are completing the request although they no longer own it. */
  finishing(code: number, params: string): string[] {
    const names: string[] = [];
    for (const { lease } of this.nodes.values()) {
      const { finishing, node } = lease;
      if (finishing.length === 0 || node === this.cluster.node) continue;
      if (spans(finishing, requestHash(code, params))) names.push(node);
    }
    return names;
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

  /** Restarts the eviction timeouts of all nodes after a period in which lease renewals could not be received. */
  restartTimeouts(): void {
    for (const known of this.nodes.values()) {
      known.receivedAt = this.now();
      known.absentSince = undefined;
    }
  }

  /** Records that a node is disconnected from the lease store, and evicts the node after the grace period. */
  absent(node: string): void {
    const known = this.nodes.get(node);
    if (known === undefined) return;
    const { grace } = this.cluster;
    const now = this.now();
    // If the node has not been reported as disconnected for a while, it must have reconnected in between, so restart
    // its grace period.
    if (known.absentSince === undefined || now - known.absentAt > grace / 2) known.absentSince = now;
    known.absentAt = now;
    if (now - known.absentSince >= grace) this.remove(known);
  }

  /**
   * Evicts the other nodes whose lease has expired. `own` is the membership ID of this node, which never evicts itself.
   */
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
