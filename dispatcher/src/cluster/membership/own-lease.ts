import type { ClusterOptions, Lease } from '../ports.js';
import type { Fence } from './fence.js';
import { WHOLE_SHARE } from './owner-table.js';

/** Number of renewals per lease duration. */
const RENEWALS = 4;
/** Delay before retrying a failed lease write, as a fraction of the renewal interval. */
const RETRY_FRACTION = 1 / 5;
/** Interval at which a joining node doubles its share of the streams, in ms. */
const SHARE_STEP_MS = 500;

/** The lease fields that describe this dispatcher. */
export type SelfDescription = Pick<
  Lease,
  | 'codes'
  | 'silent'
  | 'merged'
  | 'table'
  | 'access'
  | 'recorded'
  | 'terms'
  | 'version'
  | 'commit'
  | 'key'
  | 'finishing'
  | 'replica'
  | 'amqp'
  | 'queues'
  | 'sources'
  | 'runners'
  | 'barriers'
  | 'buffers'
>;

/** The lease fields that report which membership changes this node has processed. */
export type NodeProgress = Pick<Lease, 'acted' | 'term' | 'history'>;

/** Writes and renews this node's lease. One compare-and-set write is in flight at a time. */
export class OwnLease {
  /** Random ID of the current membership. Empty if the node neither holds nor requests a lease. */
  incarnation = '';
  share = 0;
  /** Latest version number of the lease with this node's name in the lease store. */
  private revision = 0;
  /** Whether this process wrote that version. */
  private isOwn = false;
  /** Incremented when the lease store is reloaded, which invalidates the result of a write in flight. */
  private resets = 0;
  /** The write in flight, or the last write. */
  private lastWrite: Promise<void> = Promise.resolve();
  /** Version number of the latest write or removal of this lease that the lease store has reported. */
  private receivedRevision = 0;
  private writing = false;
  private changed = false;
  private nextWrite = 0;
  private nextStep = 0;
  private begunAt = 0;

  constructor(
    private readonly cluster: ClusterOptions,
    private readonly fence: Fence,
    private readonly now: () => number,
    private readonly describe: () => SelfDescription,
    private readonly progress: () => NodeProgress,
  ) {}

  /** Requests a new lease in order to join the cluster, with the share from which this node ramps up. */
  begin(incarnation: string, share: number): void {
    this.incarnation = incarnation;
    this.share = share;
    this.begunAt = this.now();
    this.nextStep = this.begunAt + SHARE_STEP_MS;
    this.write();
  }

  /** Called when the lease store confirms this node's first lease after joining. */
  joined(): void {
    this.fence.renewed(this.begunAt);
  }

  /** Stops renewing the lease. */
  end(): void {
    this.incarnation = '';
    this.share = 0;
  }

  /** Sets this node's share to zero, which moves all of its streams to other nodes. */
  leave(): void {
    this.share = 0;
    this.write();
  }

  /** Removes the lease, so that other nodes need not wait for it to expire. Leaves a successor's lease alone. */
  async remove(): Promise<void> {
    const { members, node } = this.cluster;
    this.incarnation = '';
    if (this.writing) await this.lastWrite;
    if (this.revision > 0 && this.isOwn) await members.remove(node, this.revision);
  }

  /** Records that the lease was written or removed, by this node or by another node. */
  received(revision: number, lease: Lease | undefined): void {
    this.receivedRevision = revision;
    if (revision < this.revision) return;
    this.revision = lease === undefined ? 0 : revision;
    this.isOwn = lease !== undefined && this.isWrittenHere(lease);
  }

  /** Whether this process wrote the lease. Each process has its own key. */
  isWrittenHere({ key }: Lease): boolean {
    return key === this.describe().key;
  }

  /** Forgets the lease, because the lease store is being reloaded. */
  reset(): void {
    this.resets++;
    this.revision = 0;
    this.receivedRevision = 0;
  }

  /**
   * Renews this node's lease when due. If the node has joined recently, also raises its share of the streams, provided
   * that all earlier handovers have finished (`isSettled`).
   */
  tick(isSettled: boolean): void {
    if (this.incarnation === '') return;
    if (this.share > 0 && this.share < WHOLE_SHARE && isSettled && this.now() >= this.nextStep) {
      this.share = Math.min(WHOLE_SHARE, this.share * 2);
      this.nextStep = this.now() + SHARE_STEP_MS;
      this.write();
    } else if (this.now() >= this.nextWrite) this.write();
  }

  /** Writes the lease, or schedules another write if a write is already in flight. */
  write(): void {
    if (this.incarnation === '') return;
    if (this.writing) {
      this.changed = true;
      return;
    }
    const { node, lease: duration, addresses, members } = this.cluster;
    const { incarnation, share, resets } = this;
    const sentAt = this.now();
    this.writing = true;
    this.changed = false;
    this.nextWrite = sentAt + duration / RENEWALS;
    const lease = { node, incarnation, duration, share, addresses, ...this.describe(), ...this.progress() };
    this.lastWrite = members.write(lease, this.revision).then(
      (revision) => (resets === this.resets ? this.written(revision, sentAt, incarnation) : this.failed()),
      () => this.failed(),
    );
  }

  private written(revision: number, sentAt: number, incarnation: string): void {
    this.writing = false;
    // Ignore the result of this write if the lease store has already reported a later change, such as the removal of
    // the lease.
    if (revision > this.receivedRevision) {
      this.revision = Math.max(this.revision, revision);
      this.isOwn = true;
    }
    if (incarnation === this.incarnation) this.fence.renewed(sentAt);
    if (this.changed) this.write();
  }

  private failed(): void {
    this.writing = false;
    this.nextWrite = this.now() + (this.cluster.lease / RENEWALS) * RETRY_FRACTION;
  }
}
