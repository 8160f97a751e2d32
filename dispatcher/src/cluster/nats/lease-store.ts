import { setTimeout as sleep } from 'node:timers/promises';
import type { ConsumerConfig, JetStreamClient, JetStreamManager } from '@nats-io/jetstream';
import type { Msg, NatsConnection as NatsClient, Subscription } from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';
import {
  isRecord,
  isResultsId,
  type RecordBucket,
  type RecordEvents,
  type SavedRecord,
} from '../../sources/records.js';
import { readLease, writeLease } from '../membership/lease-codec.js';
import type { Lease, LeaseEvents, LeaseStore } from '../ports.js';
import type { BucketReplicas } from './bucket.js';
import { BucketWatch, parseMetadata } from './bucket-watch.js';
import type { NatsConnection } from './connection.js';
import { LEASE_KEY, LeaseBucket, RECORD_KEY } from './lease-bucket.js';
import type { OpenServerCheck } from './open-server-check.js';
import { Presence } from './presence.js';
import { RecordAges } from './record-ages.js';
import { BucketStoreIds } from './store-ids.js';
import { VersionGate } from './version-gate.js';

/**
 * Timeout for a JetStream request, and for a write to show up in the watch, as a fraction of the lease. A renewal that
 * times out can still be repeated before the node fences itself.
 */
const TIMEOUT = 1 / 3;
/** Initial backoff before restarting a failed NATS key-value watch, in ms. */
const INITIAL_BACKOFF_MS = 100;
/** Maximum backoff before restarting a failed watch, as a fraction of the lease. */
const MAX_BACKOFF = 1 / 4;
/**
 * Minimum time for which operations on a NATS server must keep failing before this node tries another server, in ms.
 * The value is longer than a JetStream leader election.
 */
const SERVER_CUT_OFF = 10_000;
/** Inactivity timeout after which NATS deletes the JetStream consumer that watches the leases, in nanoseconds. */
const CONSUMER_INACTIVITY_NS = 30_000_000_000;
const OPERATION = 'KV-Operation';
/** Interval at which a node checks whether the nodes of another major version are gone, in ms. */
const GATE_POLL_MS = 250;
/** Interval at which a node checks whether the watch has reported its own write, in ms. */
const WATCH_POLL_MS = 10;
const NOTHING = new Uint8Array(0);

/**
 * Stores leases in a NATS key-value bucket with one key per node (`nats kv ls trunkline_<cluster>`). NATS numbers all
 * changes to the bucket, so every node sees the same order. Every write is a compare-and-set.
 */
export class NatsLeaseStore implements LeaseStore {
  readonly records: RecordBucket = {
    watch: (events) => {
      this.recordEvents = events;
    },
    put: (record) => this.putRecord(record),
    isOld: (id) => this.ages.isOld(id),
  };
  readonly results: RecordBucket = {
    watch: (events) => {
      this.resultEvents = events;
    },
    put: (record) => this.putRecord(record),
    isOld: (id) => this.resultAges.isOld(id),
  };
  readonly stores = new BucketStoreIds((key, id, revision) => this.putText(key, id, revision));
  private readonly ages = new RecordAges();
  private readonly resultAges = new RecordAges();
  private resultEvents: RecordEvents | undefined = undefined;
  private events: LeaseEvents | undefined = undefined;
  private recordEvents: RecordEvents | undefined = undefined;
  private client: NatsClient | undefined = undefined;
  private writer: JetStreamClient | undefined = undefined;
  private manager: JetStreamManager | undefined = undefined;
  private readonly watch = new BucketWatch();
  /**
   * Revision number of the NATS delete marker of each removed lease, by key. The compare-and-set write that recreates the
   * lease needs this number.
   */
  private readonly removals = new Map<string, number>();
  private readonly bucket: LeaseBucket;
  /** Undefined in a process that only reads the leases. */
  private gate: VersionGate | undefined = undefined;
  /** Whether `onComplete` has been called since the last reset, which allows the node to join. */
  private isAdmitted = false;
  /** Revision at which this node has removed its own lease. */
  private leftAt: number | undefined = undefined;
  private readonly presence: Presence;
  private readonly timeout: number;
  /** Number of resets so far. The result of a write that began before a reset says nothing about the current bucket. */
  private resets = 0;
  /** Whether the bucket was found empty although other nodes are running. */
  private hasLostLeases = false;
  /** Counter that identifies the current JetStream consumer. */
  private reader = 0;
  private subscription: Subscription | undefined = undefined;
  private backoff = INITIAL_BACKOFF_MS;
  private retryTimer: NodeJS.Timeout | undefined = undefined;
  private echoTimer: NodeJS.Timeout | undefined = undefined;
  private closed = false;
  private lastError = '';
  /** Time since which every operation on the current NATS server has failed, in ms. */
  private failingSince: number | undefined = undefined;
  private readonly run = Math.floor(performance.timeOrigin + performance.now()).toString(36);

  /** @param onDisplaced Called when another process takes this node's name, and again when the name is free. */
  constructor(
    private readonly connection: NatsConnection,
    replicas: BucketReplicas,
    private readonly log: Log,
    private readonly onDisplaced: (isDisplaced: boolean) => void = () => {},
    private readonly openServers?: OpenServerCheck,
  ) {
    this.bucket = new LeaseBucket(connection.cluster, replicas, log);
    this.presence = new Presence(connection, (node) => this.events?.onAbsent(node));
    this.timeout = Math.ceil(connection.lease * TIMEOUT);
  }

  open(events: LeaseEvents): void {
    this.gate = new VersionGate(this.bucket, this.log, (key, revision) => this.removeKey(key, revision));
    this.visit(events);
  }

  /** Like `open` for a process that writes no lease. It reports the leases of all versions, and reserves nothing. */
  visit(events: LeaseEvents): void {
    this.events = events;
    this.connection.addUser(this);
    this.presence.start();
  }

  get silence(): number {
    return performance.now() - this.presence.heardAt;
  }

  get obstacle(): string {
    return this.openServers?.obstacle || (this.gate?.obstacle ?? '');
  }

  setDisplaced(isDisplaced: boolean): void {
    this.connection.mute(isDisplaced);
    this.onDisplaced(isDisplaced);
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
      const manager = await this.connection.jetStream(client, this.timeout);
      const { state } = await this.bucket.open(manager);
      const hasLostLeases = state.messages === 0 && (await this.presence.hasMembers(client, this.timeout));
      if (reader !== this.reader) return;
      this.hasLostLeases ||= hasLostLeases;
      this.manager = manager;
      this.writer = manager.jetstream();
      const { revision, complete } = this.watch;
      // A load that was interrupted cannot be resumed, because it skips the entries that have been replaced.
      if (revision > 0 && (!complete || revision > state.last_seq || revision < state.first_seq)) this.reset();
      // Admission ends with its consumer, and an empty bucket leaves no watch to resume.
      else if (revision === 0 && complete && !this.isAdmitted) this.reset();
      const subject = this.connection.subjectOf(this.connection.node, `leases.${this.nameOf(reader)}`);
      this.watch.begin(this.nameOf(reader));
      this.gate?.restartTimeouts();
      this.gate?.bucketOpened(state.last_seq, this.connection.lease);
      const callback = (error: Error | null, message: Msg) => {
        if (error === null) this.connection.guard(() => this.received(message));
      };
      this.subscription = client.subscribe(subject, { callback });
      const isResumed = this.watch.revision > 0;
      const config = await this.consumer(reader, subject);
      const { num_pending, delivered } = await manager.consumers.add(this.bucket.stream, config);
      if (reader !== this.reader) return;
      this.lastError = '';
      const isEmpty = num_pending + delivered.consumer_seq === 0;
      if (isResumed && isEmpty) this.reload('a lease has disappeared from the bucket');
      else if (isResumed) void this.admit();
      else if (isEmpty) this.complete();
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
        : { deliver_policy: DeliverPolicy.StartSequence, opt_start_seq: revision };
    return {
      ...start,
      name: this.nameOf(reader),
      deliver_subject: subject,
      filter_subject: `${this.bucket.subjects}>`,
      ack_policy: AckPolicy.None,
      inactive_threshold: CONSUMER_INACTIVITY_NS,
      mem_storage: true,
      num_replicas: 1,
    };
  }

  /** Restarts the NATS key-value watch with exponential backoff. */
  private restartWatch(reason: string): void {
    if (this.closed || this.retryTimer !== undefined) return;
    this.log[reason === this.lastError ? 'debug' : 'warn'](
      { failure: 'cluster', bucket: this.bucket.stream, reason },
      'restarting the lease watch',
    );
    this.lastError = reason;
    this.retryTimer = setTimeout(() => void this.read(), this.backoff);
    this.backoff = Math.min(this.connection.lease * MAX_BACKOFF, this.backoff * 2);
    this.failingSince ??= performance.now();
    if (performance.now() - this.failingSince >= Math.max(SERVER_CUT_OFF, this.connection.lease))
      this.connection.changeServer('the lease store is unavailable on this NATS server');
  }

  /** Discards all known leases and loads them again. */
  private reload(reason: string): void {
    this.forgetReader();
    this.reset();
    this.restartWatch(reason);
  }

  private forgetReader(): void {
    clearTimeout(this.retryTimer);
    this.retryTimer = undefined;
    if (this.subscription !== undefined) {
      this.subscription.unsubscribe();
      this.subscription = undefined;
      // Deletion is best effort: the server also removes an inactive consumer automatically.
      if (this.client !== undefined) {
        this.manager?.consumers.delete(this.bucket.stream, this.nameOf(this.reader)).catch(() => {});
      }
    }
    this.reader++;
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
      this.reload('lease updates were missed');
      return;
    }
    const key = message.subject.slice(this.bucket.subjects.length);
    this.stores.received(key, metadata.revision, message.data, this.watch.complete);
    if (key.startsWith(RECORD_KEY)) this.receivedRecord(message);
    else this.receivedLease(key, metadata.revision, message);
    if (this.isAdmitted && this.obstacle !== '') this.reload('a node of another major version has written a lease');
    else if (metadata.pending === 0) this.complete();
  }

  private receivedRecord(message: Msg): void {
    let record: unknown;
    try {
      record = message.json();
    } catch {
      // An operator has deleted the key.
      return;
    }
    if (!isRecord(record)) return;
    const isResults = isResultsId(record.id);
    if (this.watch.complete) {
      // Results are large, so they age the other records even when they are only written again.
      this.ages.add(message.data.length, isResults ? undefined : record);
      this.resultAges.add(message.data.length, record);
    }
    (isResults ? this.resultEvents : this.recordEvents)?.onRecord(record);
  }

  private receivedLease(key: string, revision: number, message: Msg): void {
    this.ages.add(message.data.length);
    this.resultAges.add(message.data.length);
    const isRemoved = message.headers?.has(OPERATION) || message.headers?.has('Nats-Marker-Reason');
    if (isRemoved) this.removals.set(key, revision);
    else this.removals.delete(key);
    if (this.gate !== undefined && !key.startsWith(LEASE_KEY)) {
      this.gate.received(key, revision, isRemoved ? undefined : message.data);
      return;
    }
    const node = key.slice(key.lastIndexOf('.') + 1);
    const lease = isRemoved ? undefined : readLease(node, message.data);
    if (lease === undefined && !isRemoved)
      this.log.warn({ failure: 'cluster', node, revision }, 'ignoring an invalid lease');
    // A load can deliver a lease and then its removal.
    const wasReported = this.presence.nodes.has(node);
    if (lease === undefined) this.presence.nodes.delete(node);
    else this.presence.nodes.add(node);
    if (lease !== undefined || wasReported || this.watch.complete) this.events?.onLease(node, revision, lease);
  }

  private complete(): void {
    this.backoff = INITIAL_BACKOFF_MS;
    if (this.watch.complete) return;
    this.watch.complete = true;
    this.recordEvents?.onComplete();
    this.resultEvents?.onComplete();
    void this.admit();
  }

  /** Reports the leases as complete once the gate is open. Ends with the current JetStream consumer. */
  private async admit(): Promise<void> {
    const { gate, manager, reader } = this;
    try {
      if (this.openServers !== undefined && !(await this.isProtected(this.openServers, reader))) return;
      while (gate?.isOpen === false) {
        await gate.advance(manager!, this.watch.revision);
        if (gate.obstacle !== '') await sleep(gate.isEvicting ? WATCH_POLL_MS : GATE_POLL_MS);
        if (reader !== this.reader) return;
      }
    } catch (error) {
      if (reader === this.reader) this.restartWatch(`cannot reserve the lease bucket: ${(error as Error).message}`);
      return;
    }
    if (!this.isAdmitted) this.connection.guard(() => this.admitted());
  }

  /** Waits until NATS refuses anonymous clients, because a lease has the node's key. Returns false if the watch has ended. */
  private async isProtected(check: OpenServerCheck, reader: number): Promise<boolean> {
    for (let logged = ''; reader === this.reader; await sleep(this.timeout, undefined, { ref: false })) {
      if (await check.allows(this.client!, this.timeout)) return reader === this.reader;
      const error = check.obstacle || 'no server in "cluster.nats" has shown yet that it refuses anonymous clients';
      if (error !== logged) this.log.error({ error }, 'not joining the cluster');
      logged = error;
    }
    return false;
  }

  private admitted(): void {
    this.isAdmitted = true;
    this.events?.onComplete(this.hasLostLeases && this.presence.nodes.size === 0);
    this.hasLostLeases = false;
  }

  /** Discards all known leases, so that the next watch reloads every lease from NATS. */
  private reset(): void {
    this.resets++;
    clearTimeout(this.echoTimer);
    this.echoTimer = undefined;
    this.watch.forget();
    this.gate?.reset();
    this.isAdmitted = false;
    this.ages.clear();
    this.resultAges.clear();
    this.stores.clear();
    this.removals.clear();
    this.presence.nodes.clear();
    this.recordEvents?.onReset();
    this.resultEvents?.onReset();
    this.events?.onReset();
  }

  // ---- Writing ----

  async write(lease: Lease, previous: number): Promise<number> {
    const revision = await this.put(LEASE_KEY + lease.node, writeLease(lease), previous, false);
    this.gate?.ownLeaseWritten(revision);
    if (previous > 0) this.stores.refresh();
    if (previous === 0 && this.isAdmitted) this.bucket.confirm(this.manager!).catch(() => {});
    return revision;
  }

  async remove(node: string, revision: number): Promise<void> {
    const removal = await this.removeKey(LEASE_KEY + node, revision);
    if (node === this.connection.node) this.leftAt = removal;
  }

  private removeKey(key: string, revision: number): Promise<number | undefined> {
    return this.put(key, NOTHING, revision, true).catch(() => undefined);
  }

  private async put(key: string, data: Uint8Array, previous: number, isRemoval: boolean): Promise<number> {
    const { writer, client, manager, resets } = this;
    if (writer === undefined || client === undefined || manager === undefined) throw new Error('no connection to NATS');
    const lastSubjectSequence = previous === 0 ? (this.removals.get(key) ?? 0) : previous;
    const known = this.watch.revision;
    const { headers } = await import('@nats-io/transport-node');
    const more = headers();
    if (isRemoval) more.set(OPERATION, 'DEL');
    const subject = this.connection.writeSubjectOf(this.bucket.subjects + key);
    const options = { expect: { lastSubjectSequence }, timeout: this.timeout, headers: more };
    const { seq } = await writer.publish(subject, data, options).catch((error: Error) => {
      if (this.client === client && this.resets === resets) this.failed(error, key, lastSubjectSequence);
      throw error;
    });
    if (this.resets === resets && seq <= known) this.reload('the lease bucket has been restored to an earlier state');
    if (this.resets !== resets) throw new Error('the lease bucket has been reloaded');
    this.failingSince = undefined;
    if (!isRemoval) this.presence.announce();
    this.expect(seq);
    void this.bucket.replicate(manager);
    return seq;
  }

  private putRecord(record: SavedRecord): Promise<void> {
    return this.putText(RECORD_KEY + record.id, JSON.stringify(record));
  }

  private async putText(key: string, text: string, revision?: number): Promise<void> {
    const { writer, client } = this;
    if (writer === undefined || client === undefined) throw new Error('no connection to NATS');
    const subject = this.connection.writeSubjectOf(this.bucket.subjects + key);
    const condition = revision !== undefined && { expect: { lastSubjectSequence: revision } };
    await writer.publish(subject, text, { timeout: this.timeout, ...condition });
  }

  /** Handles a failed write that expected the given revision of a node's key. */
  private failed({ name, message }: Error, key: string, expected: number): void {
    const conflict = /wrong last sequence(?:: (\d+))?/.exec(message);
    if (conflict === null) {
      // A single timeout does not indicate a broken watch, and restarting the watch over a slow link takes a long time.
      if (name === 'TimeoutError' && this.failingSince === undefined) this.failingSince = performance.now();
      else this.restartWatch(message);
      return;
    }
    // NATS reports the key's current revision, unless another write to the key is still being replicated.
    if (conflict[1] === undefined) return;
    const current = Number(conflict[1]);
    if (current >= expected) this.expect(current);
    // Delete markers may be discarded without notice, for example by `nats kv compact`.
    else if (current === 0 && this.removals.get(key) === expected) this.removals.delete(key);
    else this.reload('a lease has disappeared from the bucket');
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
    }, this.timeout);
  }

  /** The last node that leaves lifts the reservation, so that stopping all nodes is enough for a rollback. */
  private async releaseIfLast(leftAt: number): Promise<void> {
    const deadline = performance.now() + this.timeout;
    while (this.watch.revision < leftAt && this.client !== undefined && performance.now() < deadline)
      await sleep(WATCH_POLL_MS);
    const { revision } = this.watch;
    if (this.isAdmitted && revision >= leftAt && this.presence.nodes.size === 0)
      await this.bucket.release(this.manager!, revision);
  }

  async close(): Promise<void> {
    if (this.leftAt !== undefined && !this.closed) await this.releaseIfLast(this.leftAt).catch(() => {});
    this.closed = true;
    clearTimeout(this.echoTimer);
    this.presence.stop();
    this.forgetReader();
    await this.client?.flush().catch(() => {});
  }
}
