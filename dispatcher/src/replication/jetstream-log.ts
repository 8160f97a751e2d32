import type { StreamConfig, StreamInfo } from '@nats-io/jetstream';
import { headers, type Msg, type MsgHdrs } from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';
import type { NatsConnection } from '../cluster/nats/connection.js';
import type { ClusterDefinition } from '../routing/configuration.js';
import {
  LogRejection,
  type LogState,
  LogUnavailable,
  type ReplicationLog,
  type StoredEntry,
  type Topic,
  type TopicFilter,
} from './log.js';
import { LogRequests } from './log-requests.js';
import { streamWarnings, versionWarning } from './stream-warnings.js';

const MIB = 1024 * 1024;
/** Room for the headers or the JSON around an entry, which count towards the server's `max_payload`, in bytes. */
const HEADER_ROOM = 1024;
/** Size below which entries are not split further, in bytes. NATS rejects them if its limit is even lower. */
const MIN_ENTRY = 512;
/** Limit of the log if `cluster.maxLogBytes` is not set. It is halved until NATS accepts it. */
const DEFAULT_MAX_BYTES = 4096 * MIB;
const MIN_MAX_BYTES = 64 * MIB;
/** Time for which reads go to the stream's leader after a replica has not answered, in leases. */
const LEADER_ONLY = 6;
/** The limits of a read of several entries. */
const BATCH = { batch: 512, max_bytes: 256 * 1024 };

// Error codes of the JetStream API.
/** JetStream is unavailable, the stream is offline, or the stream has too many waiting requests. */
const TEMPORARY = [10008, 10118, 10167];
const NO_MESSAGE = 10037;
const NO_STREAM = 10059;
const STREAM_EXISTS = 10058;
const WRONG_LAST_SEQUENCE = [10071, 10164];
/** The size exceeds a limit of the account or of the servers. */
const NO_STORAGE = [10002, 10005, 10023, 10047, 10122];

interface ApiReply {
  readonly error?: { readonly err_code: number; readonly description: string };
}

type Query = { readonly seq: number; readonly next_by_subj: string } | { readonly last_by_subj: string };

/** The log as a JetStream stream. It uses only requests, and needs nothing that NATS 2.9 lacks. */
export class JetStreamLog implements ReplicationLog {
  private readonly stream: string;
  private readonly subject: string;
  private readonly api: string;
  private readonly requests: LogRequests;
  private maxPayload = MIB;
  /** The stream's `max_msg_size`, in bytes. */
  private maxMessage = MIB;
  /** The highest sequence for which the leader is asked if a replica does not have the entry. */
  private expectedLast = 0;
  private leaderOnlyUntil = 0;
  /** Time since which the stream's leader has not answered through the current server, in ms. */
  private failingSince: number | undefined = undefined;
  /** The position of the latest append, and the time since which that append has been attempted on the current server. */
  private readonly appending = { after: -1, since: 0 };
  /** The time of the next attempt to apply the configured size and replicas to the stream, and the last failure. */
  private nextUpdate = 0;
  private updateFailure = '';

  constructor(
    private readonly connection: NatsConnection,
    private readonly cluster: ClusterDefinition,
    private readonly logger: Log,
  ) {
    this.stream = `trunkline_${cluster.name}_log`;
    this.subject = `trunkline.${cluster.name}.$log`;
    this.api = cluster.domain === undefined ? '$JS.API' : `$JS.${cluster.domain}.API`;
    this.requests = new LogRequests(connection, cluster.lease);
  }

  get busyFor(): number {
    return this.requests.pace.busyFor(performance.now());
  }

  get sinceSlow(): number {
    return this.requests.pace.sinceSlow(performance.now());
  }

  get pacedEntry(): number {
    return this.requests.pace.entryBytes;
  }

  get maxEntry(): number {
    // The client has no server information while it reconnects.
    this.maxPayload = Math.min(this.maxPayload, this.connection.client?.info?.max_payload ?? MIB);
    // The leader returns an entry in Base64, and NATS closes a leaf node connection if that exceeds `max_payload`.
    const readable = 3 * Math.floor((this.maxPayload - HEADER_ROOM) / 4);
    return Math.max(MIN_ENTRY, Math.min(readable, this.maxMessage - HEADER_ROOM));
  }

  // ---- Requests ----

  /** Sends a request that only the stream's leader answers. Rejects for any error code that is not `expected`. */
  private async askLeader<T>(
    subject: string,
    data: Uint8Array | string,
    expected: readonly number[],
    more?: MsgHdrs,
  ): Promise<T & ApiReply> {
    try {
      const reply = parse<T & ApiReply>(await this.requests.send(subject, data, more));
      const { error } = reply;
      if (error !== undefined && !expected.includes(error.err_code))
        throw new (TEMPORARY.includes(error.err_code) ? LogUnavailable : LogRejection)(error.description);
      if (subject.includes('.STREAM.INFO.') && isLeaderless(reply))
        throw new LogUnavailable('the stream has no leader');
      this.failingSince = undefined;
      return reply;
    } catch (error) {
      this.failingSince ??= performance.now();
      this.changeServerIfStalled(this.failingSince);
      throw error;
    }
  }

  private changeServerIfStalled(since: number): void {
    const now = performance.now();
    if (now - since <= this.cluster.lease) return;
    this.failingSince = undefined;
    this.appending.since = now;
    this.connection.changeServer('the log is unavailable on this NATS server');
  }

  private call<T>(verb: string, body: object | undefined, expected: readonly number[] = []): Promise<T & ApiReply> {
    return this.askLeader(`${this.api}.STREAM.${verb}.${this.stream}`, body ? JSON.stringify(body) : '', expected);
  }

  // ---- The stream ----

  async create(): Promise<void> {
    if ((await this.state()) !== undefined) return;
    const { name, replicas, maxLogBytes } = this.cluster;
    // The loss happens in an election, which a single replica never has.
    const outdated = replicas > 1 ? versionWarning(this.connection.client?.info?.version) : undefined;
    if (outdated !== undefined) throw new LogRejection(`no log is created, because ${outdated}`);
    for (let bytes = maxLogBytes ?? DEFAULT_MAX_BYTES; ; bytes /= 2) {
      const config = {
        name: this.stream,
        description: `Replicated queues of the Trunkline cluster ${name}`,
        subjects: [`${this.subject}.>`],
        storage: 'file',
        num_replicas: replicas,
        max_bytes: bytes,
        // Only the home may delete entries, so no limit of the server may discard them.
        discard: 'new',
        deny_delete: true,
        allow_direct: true,
      };
      const { error } = await this.call('CREATE', config, [STREAM_EXISTS, ...NO_STORAGE]);
      if (error === undefined) this.logger.info({ stream: this.stream, replicas, maxBytes: bytes }, 'created the log');
      if (error === undefined || error.err_code === STREAM_EXISTS) return;
      // The code for a lack of suitable servers also means that some of them are down, which a smaller size cannot fix.
      if (maxLogBytes !== undefined || bytes <= MIN_MAX_BYTES || /offline|peer not/.test(error.description))
        throw new LogUnavailable(
          `NATS cannot create a stream of ${bytes} bytes on ${replicas} servers: ${error.description}`,
        );
    }
  }

  async state(): Promise<LogState | undefined> {
    const info = await this.call<StreamInfo>('INFO', undefined, [NO_STREAM]);
    if (info.error !== undefined) return undefined;
    const { config, state } = info;
    this.expectedLast = Math.max(this.expectedLast, state.last_seq);
    this.maxMessage = config.max_msg_size > 0 ? config.max_msg_size : MIB;
    void this.update(config);
    const warnings = streamWarnings(info, this.connection.client?.info?.version);
    return {
      first: state.first_seq,
      last: state.last_seq,
      entries: state.messages,
      bytes: state.bytes,
      maxBytes: config.max_bytes > 0 ? config.max_bytes : Number.MAX_SAFE_INTEGER,
      warnings: this.updateFailure === '' ? warnings : [...warnings, this.updateFailure],
    };
  }

  /** Raises the stream's size limit and replica count to the configured values. Neither is ever lowered. */
  private async update(config: StreamConfig): Promise<void> {
    const { replicas, maxLogBytes = 0, lease } = this.cluster;
    const wanted = {
      num_replicas: Math.max(config.num_replicas, replicas),
      max_bytes: config.max_bytes > 0 ? Math.max(config.max_bytes, maxLogBytes) : config.max_bytes,
    };
    if (wanted.num_replicas === config.num_replicas && wanted.max_bytes === config.max_bytes) {
      this.updateFailure = '';
      return;
    }
    if (performance.now() < this.nextUpdate) return;
    this.nextUpdate = performance.now() + lease;
    // NATS changes only one of the two at a time.
    const change = wanted.max_bytes === config.max_bytes ? wanted : { max_bytes: wanted.max_bytes };
    try {
      await this.requests
        .send(`${this.api}.STREAM.UPDATE.${this.stream}`, JSON.stringify({ ...config, ...change }))
        .then((reply) => {
          const { error } = parse<ApiReply>(reply);
          if (error !== undefined) throw new Error(error.description);
        });
      this.logger.info({ stream: this.stream, ...change }, 'updated the log');
    } catch (error) {
      const target = `${wanted.max_bytes} bytes on ${wanted.num_replicas} servers`;
      this.updateFailure = `the log cannot be raised to ${target}: ${(error as Error).message}`;
    }
  }

  // ---- Entries ----

  private subjectOf(topic: Topic | TopicFilter): string {
    if (topic === 'all') return `${this.subject}.>`;
    if (topic === 'chain') return `${this.subject}.chain.*`;
    return topic === 'entry' || topic === 'seal' ? `${this.subject}.chain.${topic}` : `${this.subject}.${topic}`;
  }

  async append(after: number, topic: Topic, bytes: Uint8Array): Promise<boolean> {
    // A server that is cut off from its peers can still answer queries, so only a new position counts as progress.
    const { appending } = this;
    if (after === appending.after) this.changeServerIfStalled(appending.since);
    else [appending.after, appending.since] = [after, performance.now()];
    const condition = headers();
    condition.set('Nats-Expected-Last-Sequence', String(after));
    const subject = this.subjectOf(topic);
    const { error, seq } = await this.askLeader<{ seq: number }>(subject, bytes, WRONG_LAST_SEQUENCE, condition);
    const isStored = error === undefined && seq === after + 1;
    // After a conflict, the writer reads the entry in the way and the next one. A replica may lack either.
    this.expectedLast = Math.max(this.expectedLast, after + (isStored ? 1 : 2));
    return isStored;
  }

  from(sequence: number, filter: TopicFilter): Promise<StoredEntry | undefined> {
    return this.get({ seq: sequence, next_by_subj: this.subjectOf(filter) }, sequence <= this.expectedLast);
  }

  /** Servers before NATS 2.11 return one entry, or reject the request. */
  async several(sequence: number, filter: TopicFilter): Promise<StoredEntry[]> {
    const isOld = /^2\.(\d|10)\./.test(this.connection.client?.info?.version ?? '2.9.');
    if (isOld || performance.now() < this.leaderOnlyUntil) return [];
    const query = JSON.stringify({ seq: sequence, next_by_subj: this.subjectOf(filter), ...BATCH });
    const isLast = ({ headers }: Msg) => !headers?.has('Nats-Num-Pending') || headers.code !== 0;
    const replies = await this.requests
      .sendForMany(`${this.api}.DIRECT.GET.${this.stream}`, query, isLast)
      .catch((error) => {
        this.directReadFailed(error);
        return [];
      });
    return replies.flatMap((reply) => entryOf(reply) ?? []);
  }

  newestSeal(): Promise<StoredEntry | undefined> {
    return this.getFromLeader({ last_by_subj: this.subjectOf('seal') });
  }

  /** Reads from any replica, which avoids Base64. Asks the leader if the replica lacks an entry that may exist. */
  private async get(query: Query, mayExist: boolean): Promise<StoredEntry | undefined> {
    if (performance.now() < this.leaderOnlyUntil) return this.getFromLeader(query);
    try {
      const reply = await this.requests.send(`${this.api}.DIRECT.GET.${this.stream}`, JSON.stringify(query));
      const entry = entryOf(reply);
      if (entry !== undefined || (reply.headers?.code === 404 && !mayExist)) return entry;
    } catch (error) {
      this.directReadFailed(error as Error);
    }
    return this.getFromLeader(query);
  }

  /** A silent server keeps receiving its share of the direct reads until the other servers give it up. */
  private directReadFailed({ cause }: Error): void {
    if (cause !== undefined) this.leaderOnlyUntil = performance.now() + LEADER_ONLY * this.cluster.lease;
  }

  private async getFromLeader(query: Query): Promise<StoredEntry | undefined> {
    type Reply = { readonly message?: { readonly seq: number; readonly data?: string } };
    try {
      const { message } = await this.call<Reply>('MSG.GET', query, [NO_MESSAGE, NO_STREAM]);
      return message && { sequence: message.seq, bytes: Buffer.from(message.data ?? '', 'base64') };
    } catch (error) {
      // Release 1.0.0 wrote entries that only a direct read can carry across a leaf node connection.
      this.leaderOnlyUntil = 0;
      throw error;
    }
  }

  async purgeBefore(sequence: number): Promise<void> {
    await this.call('PURGE', { seq: sequence });
  }

  async purgeBase(begin: number): Promise<void> {
    await this.call('PURGE', { filter: this.subjectOf(`base.${begin}`) });
  }
}

function entryOf({ headers, data }: Msg): StoredEntry | undefined {
  const sequence = Number(headers?.get('Nats-Sequence'));
  return sequence > 0 ? { sequence, bytes: data } : undefined;
}

function isLeaderless({ config, cluster }: ApiReply & Partial<StreamInfo>): boolean {
  return cluster !== undefined && (config?.num_replicas ?? 1) > 1 && !cluster.leader;
}

function parse<T>(reply: Msg): T {
  try {
    return reply.json<T>();
  } catch {
    throw new LogUnavailable('the reply is not from JetStream');
  }
}
