import type { JetStreamManager } from '@nats-io/jetstream';
import { type Log, PRODUCT_VERSION } from '@trunkline/proto/internal';
import type { Lease } from '../ports.js';
import type { LeaseBucket } from './lease-bucket.js';

/** The fields that the leases of all major versions have. */
type CommonLease = Pick<Lease, 'node' | 'version' | 'duration'>;

interface ForeignLease extends CommonLease {
  /** Undefined for a lease that has not been seen since the bucket was read again. */
  revision: number | undefined;
  receivedAt: number;
}

/**
 * Keeps nodes of different major versions out of one cluster. A node passes the gate in three steps:
 *
 * 1. It waits until the bucket has no lease of another major version, and removes those that expire.
 * 2. It reserves the bucket, after which NATS rejects such leases. A node of 1.x checks no version, but it becomes a
 *    member only by writing its lease.
 * 3. It writes its own lease. A foreign lease that was stored just before the reservation precedes this one in the
 *    bucket, so the node reads it before it becomes a member, and returns to step 1.
 *
 * If NATS loses the bucket, the version that held the leases keeps the cluster: a member removes a foreign lease without
 * waiting, and a waiting node waits for the leases that it knew.
 */
export class VersionGate {
  /** By key. */
  private readonly foreign = new Map<string, ForeignLease>();
  private logged = '';
  /** Revision of this node's latest lease, or 0 if it has none or has given way to another version. */
  private ownRevision = 0;
  /** Time until which this node removes foreign leases at once. */
  private evictsUntil = 0;

  /** @param remove Removes a lease unless it has been renewed since the given revision. */
  constructor(
    private readonly bucket: LeaseBucket,
    private readonly log: Log,
    private readonly remove: (key: string, revision: number) => Promise<unknown>,
  ) {}

  /** Why this node must not join. Empty if the bucket has no foreign lease. */
  get obstacle(): string {
    const [lease] = this.foreign.values();
    if (lease === undefined) return '';
    return `node ${lease.node} runs Trunkline ${lease.version}, but this node runs ${PRODUCT_VERSION}: stop all nodes of one version, because a cluster cannot mix major versions`;
  }

  get isOpen(): boolean {
    return this.foreign.size === 0 && this.bucket.isReserved;
  }

  /** Records a change of a key of another major version. `data` is undefined if the key was deleted. */
  received(key: string, revision: number, data: Uint8Array | undefined): void {
    const lease = data && readCommonFields(data);
    if (lease === undefined) this.foreign.delete(key);
    else this.foreign.set(key, { ...lease, revision, receivedAt: performance.now() });
  }

  /** Restarts the timeouts of the leases after a period in which their renewals could not be received. */
  restartTimeouts(): void {
    for (const lease of this.foreign.values()) lease.receivedAt = performance.now();
  }

  /** Called before the bucket is read again. A lease that it lacks counts until it expires, because its node writes it again. */
  reset(): void {
    for (const lease of this.foreign.values()) lease.revision = undefined;
  }

  ownLeaseWritten(revision: number): void {
    this.ownRevision = revision;
  }

  /** @param lease The duration of this node's lease, in ms. */
  bucketOpened(lastRevision: number, lease: number): void {
    if (lastRevision >= this.ownRevision) return;
    this.ownRevision = 0;
    this.evictsUntil = performance.now() + lease;
  }

  get isEvicting(): boolean {
    return performance.now() < this.evictsUntil;
  }

  /**
   * Takes the next step towards opening the gate.
   * @param revision The latest revision that the watch has reported.
   */
  async advance(manager: JetStreamManager, revision: number): Promise<void> {
    const { obstacle: error, bucket, isEvicting } = this;
    if (error === '') {
      this.logged = '';
      return bucket.reserve(manager);
    }
    if (!isEvicting) this.giveWay(error);
    // In a reserved bucket, a foreign lease can be neither renewed nor removed, so its node would stay a member.
    if (!(await bucket.accept(manager, [...this.foreign.keys()], revision))) return;
    for (const [key, lease] of [...this.foreign]) {
      if (!isEvicting && performance.now() - lease.receivedAt <= lease.duration) continue;
      if (lease.revision === undefined) this.foreign.delete(key);
      else await this.remove(key, lease.revision);
    }
    // The evicted node writes its lease again as soon as it reads the removal.
    if (isEvicting) await bucket.reserve(manager);
  }

  private giveWay(error: string): void {
    if (error !== this.logged) this.log.error({ error }, 'not joining the cluster');
    this.logged = error;
    this.ownRevision = 0;
  }
}

function readCommonFields(data: Uint8Array): CommonLease | undefined {
  try {
    const { node, version, duration } = JSON.parse(new TextDecoder().decode(data));
    const isLease = typeof node === 'string' && typeof version === 'string' && Number.isSafeInteger(duration);
    return isLease ? { node, version, duration } : undefined;
  } catch {
    return undefined;
  }
}
