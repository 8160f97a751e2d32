import type { JetStreamManager, StreamConfig, StreamInfo } from '@nats-io/jetstream';
import { type Log, majorOf, PRODUCT_VERSION } from '@trunkline/proto/internal';
import type { ClusterDefinition } from '../../routing/configuration.js';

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
/** Minimum interval between attempts to increase the bucket's replica count, in ms. */
const REPLICATE_INTERVAL_MS = 30_000;
/** JetStream error codes: no suitable peers, insufficient resources, and replicas on a server without a cluster. */
const REPLICAS_UNAVAILABLE: readonly number[] = [10005, 10023, 10074];
/** Default replica count if JetStream is clustered. */
const CLUSTERED_REPLICAS = 3;

/**
 * Prefix of the keys that hold the leases of this major version. In 1.x, the key is the name of the node, which has no
 * dot. Such a node logs every other key as an invalid lease, so the prefix tells its operator what is wrong.
 */
export const LEASE_KEY = `requires-trunkline-${majorOf(PRODUCT_VERSION)}.`;
/** Prefix of the keys that hold the saved state of sources, which all versions share. */
export const RECORD_KEY = 'saved.';

export type BucketReplicas = Pick<ClusterDefinition, 'replicas' | 'hasDefaultReplicas'>;

/** Creates the JetStream stream behind the lease bucket, and increases its replica count to the configured number. */
export class LeaseBucket {
  readonly stream: string;
  /** Subject prefix of the bucket's keys. */
  readonly subjects: string;
  /** The subjects on which the stream accepted writes when it was last seen. */
  private accepted: readonly string[] = [];
  /** The replica count that the bucket lacks, or undefined if it has enough. */
  private wanted: number | undefined = undefined;
  private nextAttempt = 0;
  private lastError = '';

  constructor(
    private readonly cluster: string,
    private readonly configured: BucketReplicas,
    private readonly log: Log,
  ) {
    this.stream = `KV_trunkline_${cluster}`;
    this.subjects = `$KV.trunkline_${cluster}.`;
  }

  /** Returns the state of the bucket, after creating the bucket if necessary. */
  async open(manager: JetStreamManager): Promise<StreamInfo> {
    const { JetStreamApiCodes, JetStreamApiError } = await import('@nats-io/jetstream');
    const info = await manager.streams.info(this.stream).catch((error: unknown) => {
      if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
      return this.create(manager);
    });
    this.accepted = info.config.subjects;
    const { replicas, hasDefaultReplicas } = this.configured;
    // One URL can lead to many servers, and only JetStream knows how many it has.
    const wanted = hasDefaultReplicas && info.cluster?.name ? CLUSTERED_REPLICAS : replicas;
    this.wanted = info.config.num_replicas < wanted ? wanted : undefined;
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

  private async create(manager: JetStreamManager): Promise<StreamInfo> {
    const { JetStreamApiError } = await import('@nats-io/jetstream');
    const config = await this.config();
    return manager.streams.add(config).catch((error: unknown) => {
      if (!(error instanceof JetStreamApiError) || !REPLICAS_UNAVAILABLE.includes(error.code)) throw error;
      return manager.streams.add({ ...config, num_replicas: 1 });
    });
  }

  private async config(): Promise<Partial<StreamConfig> & { name: string }> {
    const { DiscardPolicy, RetentionPolicy, StorageType } = await import('@nats-io/jetstream');
    return {
      name: this.stream,
      description: `Nodes of the Trunkline cluster ${this.cluster}`,
      subjects: [`${this.subjects}>`],
      max_msgs_per_subject: HISTORY,
      max_bytes: MAX_BYTES,
      retention: RetentionPolicy.Limits,
      discard: DiscardPolicy.Old,
      storage: StorageType.File,
      num_replicas: this.configured.replicas,
      allow_rollup_hdrs: true,
      deny_delete: true,
      // Reads must be served by the stream leader, because a replica could be out of date.
      allow_direct: false,
    };
  }

  /**
   * Tries to add missing replicas, unless the last attempt was recent. Never rejects, because the bucket also works
   * with fewer replicas.
   */
  async replicate(manager: JetStreamManager): Promise<void> {
    const { stream: bucket, wanted: replicas, log } = this;
    if (replicas === undefined || performance.now() < this.nextAttempt) return;
    this.nextAttempt = performance.now() + REPLICATE_INTERVAL_MS;
    try {
      const { config } = await manager.streams.info(bucket);
      if (config.num_replicas < replicas) {
        await manager.streams.update(bucket, { num_replicas: replicas });
        log.info({ bucket, replicas }, 'increased the replica count of the lease bucket');
      }
      this.wanted = undefined;
    } catch (error) {
      const reason = (error as Error).message;
      // Nothing is wrong with a NATS cluster of two servers, unless the configuration names more.
      const isExpected = reason === this.lastError || replicas > this.configured.replicas;
      log[isExpected ? 'debug' : 'warn'](
        { failure: 'cluster', bucket, replicas, reason },
        'cannot increase the replica count of the lease bucket: retrying',
      );
      this.lastError = reason;
    }
  }
}
