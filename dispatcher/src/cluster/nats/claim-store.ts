import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { JetStreamClient, JetStreamManager, StreamConfig } from '@nats-io/jetstream';
import type { NatsConnection as NatsClient } from '@nats-io/transport-node';
import { type Log, TrunklineError } from '@trunkline/proto';
import type { ClusterDefinition } from '../../routing/configuration.js';
import { CLAIM_LIFETIME, UnwrittenClaimError } from '../commands/own-claims.js';
import type { ClaimEntry, ClaimStore, KeyClaim } from '../ports.js';
import { Bucket, type BucketReplicas } from './bucket.js';
import type { NatsConnection, NatsUser } from './connection.js';

/**
 * The limits of a new bucket, which an operator can raise. A claim takes under 256 bytes, so the count is reached first.
 * At the size limit, NATS 2.9 deletes old entries despite `discard: new`.
 */
const MAX_CLAIMS = 250_000;
const MAX_BYTES = 64 * 1024 * 1024;
/** Timeout for a JetStream request, as a fraction of the lease. A command can repeat one that times out. */
const TIMEOUT = 1 / 5;
/** Delay between attempts to open the bucket, in ms. */
const RETRY_MS = 250;
/** Interval at which a starting node checks whether it is connected, in ms. */
const POLL_MS = 10;
/** JetStream error codes: wrong last sequence, and the same while the other write is being replicated. */
const CONFLICTS: readonly number[] = [10071, 10164];
/** JetStream error codes for a message that is not stored: the limit of the stream, the account or the server. */
const FULL: readonly number[] = [10077, 10002, 10023];
/** The ID for the check of the permissions. That of a command begins with a digit. */
const PROBE = 'probe';
const NO_CONNECTION = 'no connection to NATS';

class KeyBucket extends Bucket {
  constructor(
    private readonly cluster: string,
    replicas: BucketReplicas,
    log: Log,
  ) {
    // A suffix would give the name of another cluster's lease bucket.
    super(`trunkline-keys_${cluster}`, 'bucket of command keys', replicas, log);
  }

  protected async settings(): Promise<Partial<StreamConfig>> {
    const { DiscardPolicy } = await import('@nats-io/jetstream');
    return {
      description: `Command keys of the Trunkline cluster ${this.cluster}`,
      max_msgs_per_subject: 1,
      max_age: CLAIM_LIFETIME * 1e6,
      max_msgs: MAX_CLAIMS,
      max_bytes: MAX_BYTES,
      // Discarding an old claim would let its command run again.
      discard: DiscardPolicy.New,
    };
  }

  /** Whoever reads the bucket learns neither users nor keys. */
  subjectOf(id: string): string {
    return this.subjects + hash('sha256', id, 'base64url').slice(0, 22);
  }
}

/** The bucket while it works. */
interface OpenBucket {
  readonly manager: JetStreamManager;
  readonly writer: JetStreamClient;
  /** Fails each request in flight. */
  readonly pending: Set<(error: Error) => void>;
}

const codeOf = (error: unknown): number => Number((error as { code?: unknown }).code);
const unavailable = (reason: string): string => `the key of the command cannot be claimed: ${reason}`;

/**
 * Stores the claims of command keys in a NATS key-value bucket. After a failure, requests fail at once until the bucket
 * works again.
 */
export class NatsClaimStore implements ClaimStore, NatsUser {
  private readonly bucket: KeyBucket;
  private readonly timeout: number;
  private state: 'unused' | 'used' | 'closed' = 'unused';
  private current: OpenBucket | undefined = undefined;
  /** Why there is no `current`. */
  private problem = NO_CONNECTION;
  private downSince = 0;
  private isDenied = false;
  private firstAttempt: Promise<void> | undefined = undefined;
  private attempts = 0;
  /** Time before which a full bucket is not logged again. */
  private quietUntil = 0;
  private retryTimer: NodeJS.Timeout | undefined = undefined;

  constructor(
    private readonly connection: NatsConnection,
    private readonly definition: BucketReplicas & Partial<Pick<ClusterDefinition, 'domain'>>,
    private readonly log: Log,
  ) {
    this.bucket = new KeyBucket(connection.cluster, definition, log);
    this.timeout = Math.ceil(connection.lease * TIMEOUT);
  }

  get downFor(): number {
    return this.current === undefined ? performance.now() - this.downSince : 0;
  }

  open(): void {
    if (this.state !== 'unused') return;
    this.state = 'used';
    this.downSince = performance.now();
    this.connection.addUser(this);
  }

  /**
   * Opens the bucket, and resolves after the first attempt or if NATS is unreachable.
   * @throws TrunklineError CONFIG_INVALID if NATS denies a permission.
   */
  async check(): Promise<void> {
    const { connection } = this;
    this.open();
    const deadline = performance.now() + this.timeout;
    const mayConnect = () => connection.failures.length < connection.serverCount && performance.now() < deadline;
    while (this.firstAttempt === undefined && mayConnect()) await sleep(POLL_MS);
    await this.firstAttempt;
    if (this.isDenied) throw new TrunklineError('CONFIG_INVALID', this.problem);
  }

  connected(client: NatsClient): void {
    const attempt = this.attempt(client);
    this.firstAttempt ??= attempt;
  }

  disconnected(): void {
    this.attempts++;
    this.suspend(NO_CONNECTION);
  }

  /** Opens the bucket, and tries the requests that claims need, without storing anything. */
  private async attempt(client: NatsClient): Promise<void> {
    if (this.state === 'closed') return;
    clearTimeout(this.retryTimer);
    const attempt = ++this.attempts;
    try {
      const manager = await this.connection.jetStream(client, this.timeout);
      const opened: OpenBucket = { manager, writer: manager.jetstream(), pending: new Set() };
      await this.bucket.open(manager);
      await this.get(opened, PROBE);
      await this.put(opened, PROBE, undefined, Number.MAX_SAFE_INTEGER).catch((error: unknown) => {
        if (!FULL.includes(codeOf(error))) throw error;
      });
      if (attempt !== this.attempts) return;
      this.current = opened;
      this.isDenied = false;
    } catch (error) {
      const { errors } = await import('@nats-io/transport-node');
      if (attempt !== this.attempts) return;
      const { message, cause } = error as Error;
      this.isDenied = cause instanceof errors.PermissionViolationError;
      this.failed(this.isDenied ? this.missingPermissions(message) : `NATS bucket ${this.bucket.stream}: ${message}`);
    }
  }

  private missingPermissions(violation: string): string {
    const { stream, subjects } = this.bucket;
    const { domain } = this.definition;
    const api = domain === undefined ? '$JS.API' : `$JS.${domain}.API`;
    const requests = ['INFO', 'CREATE', 'UPDATE', 'MSG.GET'].map((request) => `${api}.STREAM.${request}.${stream}`);
    const needed = [this.connection.writeSubjectOf(`${subjects}>`), ...requests].map((subject) => `"${subject}"`);
    return `NATS denies access to the bucket of command keys (${violation}): allow the nodes to publish to ${needed.join(', ')}`;
  }

  private failed(reason: string, since?: number): void {
    const level = reason === this.problem && this.current === undefined ? 'debug' : this.isDenied ? 'error' : 'warn';
    this.log[level]({ failure: 'cluster', reason }, 'the bucket of command keys is unavailable');
    this.suspend(reason, since);
    const { client } = this.connection;
    if (client !== undefined) this.retryTimer = setTimeout(() => void this.attempt(client), RETRY_MS);
  }

  private suspend(reason: string, since = performance.now()): void {
    const { current } = this;
    if (current !== undefined) this.downSince = since;
    clearTimeout(this.retryTimer);
    this.current = undefined;
    this.problem = reason;
    for (const reject of current?.pending ?? []) reject(new Error(reason));
  }

  read(id: string): Promise<ClaimEntry | undefined> {
    return this.request((opened) => this.get(opened, id));
  }

  write(id: string, claim: KeyClaim | undefined, previous: number): Promise<number | undefined> {
    return this.request((opened) => {
      void this.bucket.replicate(opened.manager);
      return this.put(opened, id, claim, previous);
    });
  }

  private async request<Reply>(send: (opened: OpenBucket) => Promise<Reply>): Promise<Reply> {
    const { current } = this;
    if (current === undefined)
      throw new UnwrittenClaimError('DISCONNECTED', unavailable(this.problem), { retryable: true });
    const { promise, resolve, reject } = Promise.withResolvers<Reply>();
    const sentAt = performance.now();
    current.pending.add(reject);
    send(current).then(resolve, reject);
    try {
      return await promise;
    } catch (error) {
      const reason =
        this.current === current ? `NATS bucket ${this.bucket.stream}: ${(error as Error).message}` : this.problem;
      if (FULL.includes(codeOf(error))) throw this.full(reason);
      if (this.current === current) this.failed(reason, sentAt);
      throw new TrunklineError('DISCONNECTED', unavailable(reason), { retryable: true });
    } finally {
      current.pending.delete(reject);
    }
  }

  private full(reason: string): TrunklineError {
    const message = unavailable(`${reason}; raise the bucket's limits, or the storage of NATS`);
    if (performance.now() >= this.quietUntil) {
      this.quietUntil = performance.now() + CLAIM_LIFETIME;
      this.log.warn({ failure: 'cluster', reason }, 'the bucket of command keys is full');
    }
    return new UnwrittenClaimError('LIMIT_EXCEEDED', message, { retryable: true });
  }

  private async get({ manager }: OpenBucket, id: string): Promise<ClaimEntry | undefined> {
    const message = await manager.streams.getMessage(this.bucket.stream, { last_by_subj: this.bucket.subjectOf(id) });
    if (message === null) return undefined;
    const [token = '', node] = message.string().split(' ');
    return { revision: message.seq, claim: node === undefined ? undefined : { node, token } };
  }

  private async put(
    { writer }: OpenBucket,
    id: string,
    claim: KeyClaim | undefined,
    lastSubjectSequence: number,
  ): Promise<number | undefined> {
    const subject = this.connection.writeSubjectOf(this.bucket.subjectOf(id));
    const value = claim === undefined ? '' : `${claim.token} ${claim.node}`;
    try {
      return (await writer.publish(subject, value, { expect: { lastSubjectSequence }, timeout: this.timeout })).seq;
    } catch (error) {
      if (CONFLICTS.includes(codeOf(error))) return undefined;
      throw error;
    }
  }

  close(): void {
    this.state = 'closed';
    this.disconnected();
  }
}
