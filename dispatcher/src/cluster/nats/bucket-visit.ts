import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import type { ClusterDefinition } from '../../routing/configuration.js';
import type { SavedRecord } from '../../sources/records.js';
import type { Lease } from '../ports.js';
import { NatsConnection } from './connection.js';
import { NatsLeaseStore } from './lease-store.js';

/** Time within which NATS reports that a node is not connected, as a fraction of the lease. */
const ABSENCE_TIMEOUT = 1 / 5;
const POLL_MS = 50;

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

  /** @throws Error if the bucket cannot be read within the duration of a lease. */
  load(): Promise<void> {
    const ignore = () => {};
    return new Promise((resolve, reject) => {
      const limit = setTimeout(() => reject(this.timeoutError()), this.cluster.lease);
      this.store.records.watch({
        onRecord: (record) => this.records.set(record.id, record),
        onComplete: () => resolve(clearTimeout(limit)),
        onReset: ignore,
      });
      this.store.visit({
        onLease: (node, _, lease) => (lease === undefined ? this.nodes.delete(node) : this.nodes.set(node, lease)),
        onAbsent: (node) => this.absent.add(node),
        ...{ onComplete: ignore, onReset: ignore, onConnected: ignore, onDisconnected: ignore },
      });
    });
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
