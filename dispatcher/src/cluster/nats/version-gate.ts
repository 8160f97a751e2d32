import type { JetStreamManager } from '@nats-io/jetstream';
import { type Log, PRODUCT_VERSION } from '@trunkline/proto/internal';
import type { Lease } from '../ports.js';
import type { LeaseBucket } from './lease-bucket.js';

/** The fields that the leases of all major versions have. */
type CommonLease = Pick<Lease, 'node' | 'version' | 'duration'>;

interface ForeignLease extends CommonLease {
  readonly revision: number;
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
 */
export class VersionGate {
  /** By key. */
  private readonly foreign = new Map<string, ForeignLease>();
  private logged = '';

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

  clear(): void {
    this.foreign.clear();
  }

  /**
   * Takes the next step towards opening the gate.
   * @param revision The latest revision that the watch has reported.
   */
  async advance(manager: JetStreamManager, revision: number): Promise<void> {
    const { obstacle: error, bucket } = this;
    if (error !== '' && error !== this.logged) this.log.error({ error }, 'not joining the cluster');
    this.logged = error;
    if (error === '') return bucket.reserve(manager);
    // In a reserved bucket, a foreign lease can be neither renewed nor removed, so its node would stay a member.
    if (!(await bucket.accept(manager, [...this.foreign.keys()], revision))) return;
    for (const [key, lease] of [...this.foreign]) {
      if (performance.now() - lease.receivedAt > lease.duration) await this.remove(key, lease.revision);
    }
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
