import type { ClusterOptions, Lease } from '../ports.js';
import type { Fence } from './fence.js';
import { WHOLE_SHARE } from './owner-table.js';

/** So often a lease is renewed while it holds. */
const RENEWALS = 4;
/** A lease that could not be written is tried again after this part of the time between renewals. */
const RETRY = 1 / 5;
/** Time between the steps in which a node that joins takes its share, ms. */
const STEP = 500;

/** What the lease says of this dispatcher. */
export type SelfDescription = Pick<Lease, 'codes' | 'silent' | 'table' | 'version' | 'key'>;

/** What the lease says of how far this node is. */
export type NodeProgress = Pick<Lease, 'acted' | 'term' | 'history'>;

/** The lease of this node: one write at a time, each on top of the one before. */
export class OwnLease {
  /** Empty: it has none, and asks for none. */
  incarnation = '';
  share = 0;
  /** Newest revision of the lease. */
  private revision = 0;
  /** Newest revision at which something was heard of it, its removal included. */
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

  /** Begins as a new node. @param alone there is nobody to take anything from */
  begin(incarnation: string, alone: boolean): void {
    this.incarnation = incarnation;
    this.share = alone ? WHOLE_SHARE : 1;
    this.begunAt = this.now();
    this.nextStep = this.begunAt + STEP;
    this.write();
  }

  /** The first lease is there. */
  joined(): void {
    this.fence.renewed(this.begunAt);
  }

  /** There is no lease any more. */
  end(): void {
    this.incarnation = '';
    this.share = 0;
  }

  /** The node takes nothing new, and hands over what it has. */
  leave(): void {
    this.share = 0;
    this.write();
  }

  /** Removes it, so that nobody waits for it. */
  async remove(): Promise<void> {
    const { members, node } = this.cluster;
    this.incarnation = '';
    if (this.revision > 0) await members.remove(node, this.revision);
  }

  /** It was written or removed, by whomever. */
  received(revision: number, isThere: boolean): void {
    this.receivedRevision = revision;
    this.revision = isThere ? Math.max(this.revision, revision) : 0;
  }

  /** A while has passed. @param isSettled everybody has acted on what changed before */
  tick(isSettled: boolean): void {
    if (this.incarnation === '') return;
    if (this.share > 0 && this.share < WHOLE_SHARE && isSettled && this.now() >= this.nextStep) {
      this.share = Math.min(WHOLE_SHARE, this.share * 2);
      this.nextStep = this.now() + STEP;
      this.write();
    } else if (this.now() >= this.nextWrite) this.write();
  }

  /** Says what is new, as soon as what is being said has arrived. */
  write(): void {
    if (this.incarnation === '') return;
    if (this.writing) {
      this.changed = true;
      return;
    }
    const { node, lease: duration, addresses, members } = this.cluster;
    const { incarnation, share } = this;
    const sentAt = this.now();
    this.writing = true;
    this.changed = false;
    this.nextWrite = sentAt + duration / RENEWALS;
    const lease = { node, incarnation, duration, share, addresses, ...this.describe(), ...this.progress() };
    members.write(lease, this.revision).then(
      (revision) => this.written(revision, sentAt, incarnation),
      () => this.failed(),
    );
  }

  private written(revision: number, sentAt: number, incarnation: string): void {
    this.writing = false;
    // it may have been removed since, which was heard already
    if (revision > this.receivedRevision) this.revision = Math.max(this.revision, revision);
    if (incarnation === this.incarnation) this.fence.renewed(sentAt);
    if (this.changed) this.write();
  }

  private failed(): void {
    this.writing = false;
    this.nextWrite = this.now() + (this.cluster.lease / RENEWALS) * RETRY;
  }
}
