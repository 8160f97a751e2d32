import type { JetStreamManager, StreamConfig, StreamInfo } from '@nats-io/jetstream';
import { type Log, majorOf, PRODUCT_VERSION } from '@trunkline/proto/internal';
import { Bucket, type BucketReplicas } from './bucket.js';

/**
 * Number of past values that the NATS key-value store keeps for each lease, so that a node can catch up after a short
 * outage. NATS allows at most 64.
 */
const HISTORY = 64;
/**
 * Size limit of the bucket, in bytes. Some NATS accounts require a limit. The oldest entries are discarded first, so
 * the records that are in use are written again in time.
 */
export const MAX_BYTES = 4 * 1024 * 1024;

/**
 * Prefix of the keys that hold the leases of this major version. In 1.x, the key is the name of the node, which has no
 * dot. Such a node logs every other key as an invalid lease, so the prefix tells its operator what is wrong.
 */
export const LEASE_KEY = `requires-trunkline-${majorOf(PRODUCT_VERSION)}.`;
/** Prefix of the keys that hold the saved state of sources, which all versions share. */
export const RECORD_KEY = 'saved.';

/** The bucket of the leases, which one major version can reserve. */
export class LeaseBucket extends Bucket {
  /** The subjects on which the stream accepted writes when it was last seen. */
  private accepted: readonly string[] = [];

  constructor(
    private readonly cluster: string,
    replicas: BucketReplicas,
    log: Log,
  ) {
    super(`trunkline_${cluster}`, 'lease bucket', replicas, log);
  }

  override async open(manager: JetStreamManager): Promise<StreamInfo> {
    const info = await super.open(manager);
    this.accepted = info.config.subjects;
    return info;
  }

  private get reservedSubjects(): string[] {
    return [LEASE_KEY, RECORD_KEY].map((prefix) => `${this.subjects}${prefix}>`);
  }

  /** Whether NATS rejects the leases of other major versions. */
  get isReserved(): boolean {
    return this.accepted.join() === this.reservedSubjects.join();
  }

  reserve(manager: JetStreamManager): Promise<void> {
    return this.setSubjects(manager, this.reservedSubjects);
  }

  /** Lifts the reservation, unless the bucket has changed after `revision`, as when a node is joining. */
  async release(manager: JetStreamManager, revision: number): Promise<void> {
    const { state } = await manager.streams.update(this.stream, { subjects: [`${this.subjects}>`] });
    if (state.last_seq > revision) await this.reserve(manager);
  }

  /** Reserves the bucket again if the last node that left has released it in the meantime. */
  async confirm(manager: JetStreamManager): Promise<void> {
    this.accepted = (await manager.streams.info(this.stream)).config.subjects;
    if (!this.isReserved) await this.reserve(manager);
  }

  /**
   * Lifts a reservation that excludes one of the keys, and returns whether all of them can be written. A reservation stays
   * if the bucket has changed after `revision`, because the keys may be gone by now.
   */
  async accept(manager: JetStreamManager, keys: readonly string[], revision: number): Promise<boolean> {
    const { config, state } = await manager.streams.info(this.stream);
    this.accepted = config.subjects;
    const isAccepted = (key: string) =>
      this.accepted.some((each) => (this.subjects + key).startsWith(each.slice(0, -1)));
    if (keys.every(isAccepted)) return true;
    if (state.last_seq > revision) return false;
    await this.setSubjects(manager, [`${this.subjects}>`]);
    return true;
  }

  private async setSubjects(manager: JetStreamManager, subjects: string[]): Promise<void> {
    this.accepted = (await manager.streams.update(this.stream, { subjects })).config.subjects;
  }

  protected async settings(): Promise<Partial<StreamConfig>> {
    const { DiscardPolicy } = await import('@nats-io/jetstream');
    return {
      description: `Nodes of the Trunkline cluster ${this.cluster}`,
      max_msgs_per_subject: HISTORY,
      max_bytes: MAX_BYTES,
      discard: DiscardPolicy.Old,
    };
  }
}
