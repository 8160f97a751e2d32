import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import type { ClusterDefinition } from '../../routing/configuration.js';
import type { SavedRecord } from '../../sources/records.js';
import type { ClusterPreview, Lease, StoreIds } from '../ports.js';
import { NatsConnection } from './connection.js';
import { NatsLeaseStore } from './lease-store.js';

/** Time within which NATS reports that a node is not connected, as a fraction of the lease. */
const ABSENCE_TIMEOUT = 1 / 5;
/** Time for which an unavailable bucket delays the start of a home, as a fraction of the lease. */
const BRIEF_TIMEOUT = 1 / 2;
const POLL_MS = 10;

/** Reads a cluster's leases, and reads and writes the saved state of its sources, from a process that is not a member. */
export class BucketVisit {
  readonly records = new Map<string, SavedRecord>();
  /** The leases by node name. */
  readonly nodes = new Map<string, Lease>();
  private readonly absent = new Set<string>();
  private readonly connection: NatsConnection;
  private readonly store: NatsLeaseStore;

  constructor(private readonly cluster: ClusterDefinition) {
    const name = `visitor-${randomBytes(6).toString('hex')}`;
    this.connection = new NatsConnection({ ...cluster, purpose: 'leases' }, cluster.name, name, silentLog);
    this.store = new NatsLeaseStore(this.connection, cluster, silentLog);
  }

  get stores(): StoreIds {
    return this.store.stores;
  }

  /**
   * @param isBrief Gives up sooner, and at once if every server has failed.
   * @throws Error if the bucket cannot be read within the duration of a lease.
   */
  async load(isBrief = false): Promise<void> {
    const ignore = () => {};
    let isComplete = false;
    this.store.records.watch({
      onRecord: (record) => this.records.set(record.id, record),
      onComplete: () => {
        isComplete = true;
      },
      onReset: ignore,
    });
    this.store.visit({
      onLease: (node, _, lease) => (lease === undefined ? this.nodes.delete(node) : this.nodes.set(node, lease)),
      onAbsent: (node) => this.absent.add(node),
      ...{ onComplete: ignore, onReset: ignore, onConnected: ignore, onDisconnected: ignore },
    });
    const deadline = performance.now() + this.cluster.lease * (isBrief ? BRIEF_TIMEOUT : 1);
    for (; !isComplete; await sleep(POLL_MS)) {
      if ((isBrief && this.connection.hasFailed) || performance.now() > deadline) throw this.timeoutError();
    }
  }

  private timeoutError(): Error {
    const causes = this.connection.failures.join('; ');
    return new Error(`the cluster's NATS servers do not answer${causes && ` (${causes})`}`);
  }

  /** Returns the matching leases of the nodes that are connected to NATS. A killed node leaves its lease behind. */
  async running(matches: (lease: Lease) => boolean): Promise<Lease[]> {
    const deadline = performance.now() + this.cluster.lease * ABSENCE_TIMEOUT;
    for (; ; await sleep(POLL_MS)) {
      const leases = [...this.nodes.values()].filter((lease) => matches(lease) && !this.absent.has(lease.node));
      if (leases.length === 0 || performance.now() >= deadline) return leases;
    }
  }

  put(record: SavedRecord): Promise<void> {
    return this.store.records.put(record);
  }

  async close(): Promise<void> {
    await this.store.close();
    await this.connection.close();
  }
}

/** Reads the bucket before a node starts. Resolves with undefined if NATS is unavailable. */
export async function previewCluster(cluster: ClusterDefinition): Promise<ClusterPreview | undefined> {
  const visit = new BucketVisit(cluster);
  try {
    await visit.load(true);
    const others = [...visit.nodes.values()].filter(({ node }) => node !== cluster.node);
    return { others, storeId: visit.stores.get(cluster.node) };
  } catch {
    return undefined;
  } finally {
    // Closing waits for a silent server.
    void visit.close();
  }
}
