import type { ConsumerConfig, JetStreamClient, JetStreamManager, StreamConfig, StreamInfo } from '@nats-io/jetstream';
import type { Msg, NatsConnection as NatsClient, Subscription } from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';
import { readLease, writeLease } from '../membership/lease-codec.js';
import type { Lease, LeaseEvents, LeaseStore } from '../ports.js';
import { BucketWatch, parseMetadata } from './bucket-watch.js';
import type { NatsConnection } from './connection.js';

/** Timeout for a write to the NATS key-value bucket that stores the leases, in ms. */
const TIMEOUT = 1000;
/** If a lease write does not show up in the NATS key-value watch within this time, the watch is restarted. In ms. */
const ECHO = 1000;
/** Initial backoff before restarting a failed NATS key-value watch, in ms. */
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5000;
/**
 * Time for which operations on a NATS server must keep failing before this node tries another server, in ms. The value
 * is longer than a JetStream leader election.
 */
const SERVER_CUT_OFF = 10_000;
/** Intervals between pings to other nodes, in ms. `PING_ABSENT` applies while any node is disconnected from NATS. */
const PING = 250;
const PING_ABSENT = 100;
/** Inactivity timeout after which NATS deletes the JetStream consumer that watches the leases, in nanoseconds. */
const CONSUMER_INACTIVITY_NS = 30_000_000_000;
/**
 * Number of past values that the NATS key-value store keeps for each lease, so that a node can catch up after a short
 * outage. NATS allows at most 64.
 */
const HISTORY = 64;
const OPERATION = 'KV-Operation';
const NOTHING = new Uint8Array(0);

/**
 * Stores leases in a NATS key-value bucket with one key per node (`nats kv ls trunkline_<cluster>`). NATS numbers all
 * changes to the bucket, so every node sees the same order. Every write is a compare-and-set.
 */
export class NatsLeaseStore implements LeaseStore {
  private events: LeaseEvents | undefined = undefined;
  private client: NatsClient | undefined = undefined;
  private writer: JetStreamClient | undefined = undefined;
  private manager: JetStreamManager | undefined = undefined;
  private readonly watch = new BucketWatch();
  /**
   * Revision number of the NATS delete marker of each removed lease. The compare-and-set write that recreates the lease
   * needs this number.
   */
  private readonly removals = new Map<string, number>();
  private readonly nodes = new Set<string>();
  private readonly absent = new Set<string>();
  private readonly stream: string;
  private readonly subjects: string;
  /** Counter that identifies the current JetStream consumer. */
  private reader = 0;
  private subscription: Subscription | undefined = undefined;
  private backoff = INITIAL_BACKOFF_MS;
  private retryTimer: NodeJS.Timeout | undefined = undefined;
  private echoTimer: NodeJS.Timeout | undefined = undefined;
  private pingTimer: NodeJS.Timeout | undefined = undefined;
  private closed = false;
  private lastError = '';
  /** Time since which every operation on the current NATS server has failed, in ms. */
  private failingSince: number | undefined = undefined;
  private readonly run = Math.floor(performance.timeOrigin + performance.now()).toString(36);

  constructor(
    private readonly connection: NatsConnection,
    private readonly replicas: number,
    private readonly log: Log,
  ) {
    const bucket = `trunkline_${connection.cluster}`;
    this.stream = `KV_${bucket}`;
    this.subjects = `$KV.${bucket}.`;
    connection.receive('absent', (node) => {
      this.absent.add(node);
      if (this.nodes.has(node)) this.events?.onAbsent(node);
    });
  }

  open(events: LeaseEvents): void {
    this.events = events;
    this.connection.addUser(this);
    this.ping();
  }

  connected(client: NatsClient): void {
    if (this.closed) return;
    this.client = client;
    this.failingSince = undefined;
    this.events?.onConnected();
    this.backoff = INITIAL_BACKOFF_MS;
    void this.read();
  }

  disconnected(): void {
    this.forgetReader();
    this.client = undefined;
    if (!this.closed) this.events?.onDisconnected();
  }

  // ---- Watching ----

  /** Starts watching the NATS key-value bucket for lease changes, or resumes after the last change received. */
  private async read(): Promise<void> {
    this.forgetReader();
    const { client, reader } = this;
    if (client === undefined || this.closed) return;
    try {
      const { manager, last } = await this.openBucket(client);
      if (reader !== this.reader) return;
      if (last < this.watch.revision) this.reset();
      const subject = `_INBOX.${this.nameOf(reader)}`;
      this.watch.begin(this.nameOf(reader));
      const callback = (error: Error | null, message: Msg) => {
        if (error === null) this.connection.guard(() => this.received(message));
      };
      this.subscription = client.subscribe(subject, { callback });
      const { num_pending, delivered } = await manager.consumers.add(this.stream, await this.consumer(reader, subject));
      if (reader !== this.reader) return;
      this.lastError = '';
      if (num_pending + delivered.consumer_seq === 0) this.complete();
    } catch (error) {
      if (reader === this.reader) this.restartWatch((error as Error).message);
    }
  }

  private nameOf(reader: number): string {
    return `${this.connection.node}-${this.run}-${reader}`;
  }

  private async consumer(reader: number, subject: string): Promise<Partial<ConsumerConfig>> {
    const { AckPolicy, DeliverPolicy } = await import('@nats-io/jetstream');
    const { revision } = this.watch;
    const start =
      revision === 0
        ? { deliver_policy: DeliverPolicy.LastPerSubject }
        : { deliver_policy: DeliverPolicy.StartSequence, opt_start_seq: revision + 1 };
    return {
      ...start,
      name: this.nameOf(reader),
      deliver_subject: subject,
      filter_subject: `${this.subjects}>`,
      ack_policy: AckPolicy.None,
      inactive_threshold: CONSUMER_INACTIVITY_NS,
      mem_storage: true,
      num_replicas: 1,
    };
  }

  /** Restarts the NATS key-value watch with exponential backoff. */
  private restartWatch(reason: string): void {
    if (this.closed || this.retryTimer !== undefined) return;
    if (reason !== this.lastError) this.log.warn({ bucket: this.stream, reason }, 'restarting the lease watch');
    this.lastError = reason;
    this.retryTimer = setTimeout(() => void this.read(), this.backoff);
    this.backoff = Math.min(MAX_BACKOFF_MS, this.backoff * 2);
    this.failingSince ??= performance.now();
    if (performance.now() - this.failingSince >= SERVER_CUT_OFF) this.connection.changeServer();
  }

  private forgetReader(): void {
    clearTimeout(this.retryTimer);
    this.retryTimer = undefined;
    if (this.subscription !== undefined) {
      this.subscription.unsubscribe();
      this.subscription = undefined;
      // Deletion is best effort: the server also removes an inactive consumer automatically.
      if (this.client !== undefined) {
        this.manager?.consumers.delete(this.stream, this.nameOf(this.reader)).catch(() => {});
      }
    }
    this.reader++;
  }

  /**
   * Opens the NATS key-value bucket, creating it if necessary. Also returns the revision number of the bucket's latest
   * change.
   */
  private async openBucket(client: NatsClient): Promise<{ manager: JetStreamManager; last: number }> {
    const { jetstreamManager } = await import('@nats-io/jetstream');
    const manager = await jetstreamManager(client, { timeout: TIMEOUT * 2, checkAPI: false });
    const { config, state } = await this.findBucket(manager);
    if (config.num_replicas < this.replicas) {
      await manager.streams.update(this.stream, { num_replicas: this.replicas });
      this.log.info(
        { bucket: this.stream, replicas: this.replicas },
        'increased the replica count of the lease bucket',
      );
    }
    this.manager = manager;
    this.writer = manager.jetstream();
    return { manager, last: state.last_seq };
  }

  private async findBucket(manager: JetStreamManager): Promise<StreamInfo> {
    const { JetStreamApiCodes, JetStreamApiError } = await import('@nats-io/jetstream');
    try {
      return await manager.streams.info(this.stream);
    } catch (error) {
      if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
      return manager.streams.add(await this.bucket());
    }
  }

  private async bucket(): Promise<Partial<StreamConfig> & { name: string }> {
    const { DiscardPolicy, RetentionPolicy, StorageType } = await import('@nats-io/jetstream');
    return {
      name: this.stream,
      description: `Nodes of the Trunkline cluster ${this.connection.cluster}`,
      subjects: [`${this.subjects}>`],
      max_msgs_per_subject: HISTORY,
      retention: RetentionPolicy.Limits,
      discard: DiscardPolicy.New,
      storage: StorageType.File,
      num_replicas: this.replicas,
      allow_rollup_hdrs: true,
      deny_delete: true,
      // Reads must be served by the stream leader, because a replica could be out of date.
      allow_direct: false,
    };
  }

  private received(message: Msg): void {
    const metadata = message.reply === undefined ? undefined : parseMetadata(message.reply);
    if (metadata === undefined || this.closed) return;
    const step = this.watch.next(metadata);
    if (step === 'ignore') return;
    if (step === 'resume') {
      this.restartWatch('a lease update was not delivered');
      return;
    }
    if (step === 'restart') {
      this.reset();
      this.restartWatch('lease updates were missed');
      return;
    }
    const node = message.subject.slice(this.subjects.length);
    const isRemoved = message.headers?.has(OPERATION) || message.headers?.has('Nats-Marker-Reason');
    const lease = isRemoved ? undefined : readLease(node, message.data);
    if (lease === undefined && !isRemoved)
      this.log.warn({ node, revision: metadata.revision }, 'ignoring an invalid lease');
    if (isRemoved) this.removals.set(node, metadata.revision);
    else this.removals.delete(node);
    if (lease === undefined) this.nodes.delete(node);
    else this.nodes.add(node);
    this.absent.delete(node);
    if (lease !== undefined || this.watch.complete) this.events?.onLease(node, metadata.revision, lease);
    if (metadata.pending === 0) this.complete();
  }

  private complete(): void {
    this.backoff = INITIAL_BACKOFF_MS;
    if (this.watch.complete) return;
    this.watch.complete = true;
    this.events?.onComplete();
  }

  /** Discards all known leases, so that the next watch reloads every lease from NATS. */
  private reset(): void {
    this.watch.forget();
    this.removals.clear();
    this.nodes.clear();
    this.events?.onReset();
  }

  // ---- Writing ----

  write(lease: Lease, previous: number): Promise<number> {
    return this.put(lease.node, writeLease(lease), previous, false);
  }

  async remove(node: string, revision: number): Promise<void> {
    await this.put(node, NOTHING, revision, true).catch(() => {});
  }

  private async put(node: string, data: Uint8Array, previous: number, isRemoval: boolean): Promise<number> {
    const { writer, client } = this;
    if (writer === undefined || client === undefined) throw new Error('no connection to NATS');
    const lastSubjectSequence = previous === 0 ? (this.removals.get(node) ?? 0) : previous;
    const { headers } = await import('@nats-io/transport-node');
    const more = headers();
    if (isRemoval) more.set(OPERATION, 'DEL');
    try {
      const options = { expect: { lastSubjectSequence }, timeout: TIMEOUT, headers: more };
      const { seq } = await writer.publish(`${this.subjects}${node}`, data, options);
      this.failingSince = undefined;
      this.expect(seq);
      return seq;
    } catch (error) {
      const found = /wrong last sequence: (\d+)/.exec((error as Error).message);
      // After a compare-and-set conflict, NATS reports the key's current revision. If that revision is newer than
      // expected, wait for the watch to deliver it. If it is older, the bucket was recreated, so restart the watch.
      if (found !== null && Number(found[1]) >= lastSubjectSequence) this.expect(Number(found[1]));
      else if (this.client === client) this.restartWatch((error as Error).message);
      throw error;
    }
  }

  /**
   * Restarts the NATS key-value watch unless it delivers the given revision in time. A watch can stall silently after a
   * server restart.
   */
  private expect(revision: number): void {
    if (revision <= this.watch.revision || this.echoTimer !== undefined) return;
    this.echoTimer = setTimeout(() => {
      this.echoTimer = undefined;
      if (this.client !== undefined && this.watch.revision < revision) this.restartWatch('the lease watch has stalled');
    }, ECHO);
  }

  // ---- Presence ----

  /** Pings the other nodes. NATS replies at once with "no responders" for a node that is disconnected. */
  private ping(): void {
    if (this.closed) return;
    const { connection } = this;
    const wasAbsent = this.absent.size > 0;
    this.absent.clear();
    for (const node of this.nodes) {
      if (node === connection.node) continue;
      connection.publish(
        connection.subjectOf(node, 'ping'),
        NOTHING,
        connection.subjectOf(connection.node, `absent.${node}`),
      );
    }
    this.pingTimer = setTimeout(() => this.ping(), wasAbsent ? PING_ABSENT : PING);
  }

  async close(): Promise<void> {
    this.closed = true;
    for (const timer of [this.retryTimer, this.echoTimer, this.pingTimer]) clearTimeout(timer);
    this.forgetReader();
    await this.client?.flush().catch(() => {});
  }
}
