import type { JetStreamManager, StreamConfig, StreamInfo } from '@nats-io/jetstream';
import type { Log } from '@trunkline/proto/internal';
import type { ClusterDefinition } from '../../routing/configuration.js';

/** Minimum interval between attempts to increase the bucket's replica count, in ms. */
const REPLICATE_INTERVAL_MS = 30_000;
/** JetStream error codes: no suitable peers, insufficient resources, and replicas on a server without a cluster. */
const REPLICAS_UNAVAILABLE: readonly number[] = [10005, 10023, 10074];
/** Default replica count if JetStream is clustered. */
const CLUSTERED_REPLICAS = 3;

export type BucketReplicas = Pick<ClusterDefinition, 'replicas' | 'hasDefaultReplicas'>;

/** Creates the JetStream stream behind a key-value bucket, and increases its replica count to the configured number. */
export abstract class Bucket {
  readonly stream: string;
  /** Subject prefix of the bucket's keys. */
  readonly subjects: string;
  /** The replica count that the bucket lacks, or undefined if it has enough. */
  private wanted: number | undefined = undefined;
  private nextAttempt = 0;
  private lastError = '';

  /** @param label Names the bucket in the log. */
  constructor(
    name: string,
    private readonly label: string,
    private readonly configured: BucketReplicas,
    private readonly log: Log,
  ) {
    this.stream = `KV_${name}`;
    this.subjects = `$KV.${name}.`;
  }

  /** Returns the settings in which buckets differ. */
  protected abstract settings(): Promise<Partial<StreamConfig>>;

  /** Returns the state of the bucket, after creating the bucket if necessary. */
  async open(manager: JetStreamManager): Promise<StreamInfo> {
    const { JetStreamApiCodes, JetStreamApiError } = await import('@nats-io/jetstream');
    const info = await manager.streams.info(this.stream).catch((error: unknown) => {
      if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
      return this.create(manager);
    });
    const { replicas, hasDefaultReplicas } = this.configured;
    // One URL can lead to many servers, and only JetStream knows how many it has.
    const wanted = hasDefaultReplicas && info.cluster?.name ? CLUSTERED_REPLICAS : replicas;
    this.wanted = info.config.num_replicas < wanted ? wanted : undefined;
    return info;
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
    const { RetentionPolicy, StorageType } = await import('@nats-io/jetstream');
    return {
      name: this.stream,
      subjects: [`${this.subjects}>`],
      retention: RetentionPolicy.Limits,
      storage: StorageType.File,
      num_replicas: this.configured.replicas,
      allow_rollup_hdrs: true,
      deny_delete: true,
      // Reads must be served by the stream leader, because a replica could be out of date.
      allow_direct: false,
      ...(await this.settings()),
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
        log.info({ bucket, replicas }, `increased the replica count of the ${this.label}`);
      }
      this.wanted = undefined;
    } catch (error) {
      const reason = (error as Error).message;
      // Nothing is wrong with a NATS cluster of two servers, unless the configuration names more.
      const isExpected = reason === this.lastError || replicas > this.configured.replicas;
      log[isExpected ? 'debug' : 'warn'](
        { failure: 'cluster', bucket, replicas, reason },
        `cannot increase the replica count of the ${this.label}: retrying`,
      );
      this.lastError = reason;
    }
  }
}
