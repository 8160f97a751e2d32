import { setTimeout as pause } from 'node:timers/promises';
import type { JetStreamManager } from '@nats-io/jetstream';
import type {
  ConnectionOptions,
  Msg,
  NatsConnection as NatsClient,
  Subscription,
  TlsOptions,
} from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';
import { usesTls } from '../../routing/nats-servers.js';
import { bytesReceived, connectClient } from './client-internals.js';
import { readCredentials } from './credentials.js';

/** Paths of the PEM files for a TLS connection to NATS. The client rereads them for each connection. */
export interface NatsTls {
  readonly caFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
}

/** Server addresses and credentials for the NATS connection. */
export interface NatsOptions {
  /** `nats://` or `tls://` URLs, optionally with `user:password@` or `token@` before the host. */
  readonly servers: readonly string[];
  readonly credentialsFile?: string | undefined;
  readonly tls?: NatsTls | undefined;
  /** The JetStream domain, if JetStream runs behind a leaf node connection. */
  readonly domain?: string | undefined;
  /** Duration of the node's lease, in ms, from which the timeouts are derived. */
  readonly lease?: number;
  /** What the connection carries, such as `leases`. Shown in the log and in the server's list of connections. */
  readonly purpose?: string;
}

/** Handles one kind of NATS message, with subjects of the form `trunkline.<cluster>.<node>.<kind>.<rest>`. */
export type NatsReceiver = (rest: string, message: Msg) => void;

/** A component that is notified when the NATS connection goes up or down. */
export interface NatsUser {
  connected(client: NatsClient): void;
  disconnected(reason: string): void;
}

/** Delay between connection attempts, in ms. */
const RECONNECT_DELAY_MS = 250;
const DEFAULT_LEASE_MS = 10_000;
/** Timeout for connecting to one NATS server, as a fraction of the lease. A connection takes several round trips. */
const CONNECT_TIMEOUT = 2 / 5;
/**
 * Interval between pings to the NATS server, as a fraction of the lease. The client's default takes minutes to detect a
 * dead server.
 */
const PING_INTERVAL = 1 / 5;
/** Number of ping intervals without an answer or any other data after which the server is considered dead. */
const MAX_SILENT_PINGS = 2;
/** Number of distinct connection failures that are remembered. Beyond that, they are logged as warnings again. */
const MAX_FAILURES = 100;

/**
 * A node's connection to NATS, which fails over between servers and reconnects indefinitely. Subscriptions are created
 * before the connection is reported as up, so no reply is missed. All replies arrive below `trunkline.<cluster>.`, so
 * that NATS permissions can hide them from other users of the account.
 */
export class NatsConnection {
  /** The NATS client, or undefined while disconnected. */
  client: NatsClient | undefined = undefined;
  /** Further pings that the server may leave unanswered, because they wait behind a large message. */
  sparePings = 0;
  /** Whether every server has failed once before the first connection. */
  hasFailed = false;
  private current: NatsClient | undefined = undefined;
  private readonly users: NatsUser[] = [];
  /** Message handlers by subject. */
  private readonly handlers = new Map<string, (message: Msg) => void>();
  private subscriptions: Subscription[] = [];
  private isMuted = false;
  /** Number of bytes that had been received at the last ping. */
  private bytesAtPing = 0;
  private silentPings = 0;
  private readonly closing = new AbortController();
  private readonly run: Promise<void>;
  /** The last error logged, used to suppress repeats during an outage. */
  private lastError = '';
  private readonly failedAttempts = new Set<string>();

  constructor(
    private readonly options: NatsOptions,
    readonly cluster: string,
    readonly node: string,
    private readonly log: Log,
  ) {
    this.run = this.stayConnected();
  }

  /** Returns a NATS subject that is addressed to the given node. */
  subjectOf(node: string, rest: string): string {
    return `trunkline.${this.cluster}.${node}.${rest}`;
  }

  /** Duration of the node's lease, in ms. */
  get lease(): number {
    return this.options.lease ?? DEFAULT_LEASE_MS;
  }

  get serverCount(): number {
    return this.options.servers.length;
  }

  /** The distinct failures to connect since the connection was last up, each as `server: cause`. */
  get failures(): string[] {
    return [...this.failedAttempts];
  }

  /** Receives one kind of the messages that are addressed to this node. */
  receive(kind: string, receiver: NatsReceiver): void {
    const subject = this.subjectOf(this.node, kind);
    const handler = (message: Msg) => receiver(message.subject.slice(subject.length + 1), message);
    this.subscribe(subject, handler);
    this.subscribe(`${subject}.>`, handler);
  }

  /** Subscribes to a subject for the lifetime of the connection. */
  subscribe(subject: string, handler: (message: Msg) => void): void {
    this.handlers.set(subject, handler);
    this.listen(subject, handler);
  }

  /** Suspends or restores the subscriptions of `receive` and `subscribe`. JetStream requests continue to work. */
  mute(isMuted: boolean): void {
    if (isMuted === this.isMuted) return;
    this.isMuted = isMuted;
    for (const subscription of this.subscriptions) subscription.unsubscribe();
    this.listenToAll();
  }

  private listenToAll(): void {
    this.subscriptions = [];
    for (const [subject, handler] of this.handlers) this.listen(subject, handler);
  }

  private listen(subject: string, handler: (message: Msg) => void): void {
    if (this.isMuted || this.current?.isClosed() !== false) return;
    const callback = (error: Error | null, message: Msg) => {
      if (error === null) this.guard(() => handler(message));
      else this.logError(error.message);
    };
    this.subscriptions.push(this.current.subscribe(subject, { callback }));
  }

  /** Returns the JetStream API in the configured domain. `timeout` applies to each request, in ms. */
  async jetStream(client: NatsClient, timeout: number): Promise<JetStreamManager> {
    const { jetstreamManager } = await import('@nats-io/jetstream');
    const { domain } = this.options;
    return jetstreamManager(client, { timeout, checkAPI: false, ...(domain !== undefined && { domain }) });
  }

  /**
   * Returns the subject to publish to in order to write a key of a bucket. `$KV` subjects do not cross a leaf node
   * connection, so a write to another domain goes through the API of that domain.
   */
  writeSubjectOf(keySubject: string): string {
    const { domain } = this.options;
    return domain === undefined ? keySubject : `$JS.${domain}.API.${keySubject}`;
  }

  addUser(user: NatsUser): void {
    this.users.push(user);
    if (this.client !== undefined) user.connected(this.client);
  }

  /** Number of bytes received from the current server, including those of an incomplete message. */
  get bytesReceived(): number {
    return this.client === undefined ? 0 : bytesReceived(this.client);
  }

  /** Maximum payload that the NATS server accepts, in bytes. */
  get maxPayload(): number {
    return this.client?.info?.max_payload ?? 1024 * 1024;
  }

  /** Publishes without waiting for the server. Returns false if disconnected or if the client rejects the message. */
  publish(subject: string, data: Uint8Array, reply?: string): boolean {
    if (this.client === undefined) return false;
    try {
      this.client.publish(subject, data, reply === undefined ? {} : { reply });
      return true;
    } catch (error) {
      this.log.error({ failure: 'cluster', err: error }, 'failed to publish to NATS');
      return false;
    }
  }

  /** Reconnects to the next NATS server. Even a single URL can lead to several, through DNS or a load balancer. */
  changeServer(reason: string): void {
    const { client } = this;
    if (client === undefined) return;
    this.log.warn(
      { failure: 'cluster', server: client.getServer(), purpose: this.options.purpose },
      `${reason}: trying another server`,
    );
    this.reconnect(client);
  }

  private reconnect(client: NatsClient): void {
    client.reconnect().catch((error: Error) => this.logError(error.message));
  }

  /**
   * Reconnects if the server has been silent for several pings. Any data counts as a sign of life, because on a slow
   * link the answer to a ping waits behind the data.
   */
  private pinged(client: NatsClient, unanswered: number): void {
    const bytes = bytesReceived(client);
    this.silentPings = unanswered > 0 && bytes === this.bytesAtPing ? this.silentPings + 1 : 0;
    this.bytesAtPing = bytes;
    if (this.silentPings < MAX_SILENT_PINGS + this.sparePings) return;
    if (this.client !== undefined) this.logError('the server does not answer pings');
    this.reconnect(client);
  }

  private async stayConnected(): Promise<void> {
    while (!this.closing.signal.aborted) {
      try {
        await this.connectOnce();
      } catch (error) {
        this.logError((error as Error).message);
      }
      await pause(RECONNECT_DELAY_MS, undefined, { signal: this.closing.signal }).catch(() => {});
    }
  }

  /** Runs one NATS client, which reconnects automatically. Resolves when the client closes. */
  private async connectOnce(): Promise<void> {
    const client = await connectClient(await this.clientOptions(), this.logFailure.bind(this), this.closing.signal);
    this.hasFailed = client === undefined;
    if (client === undefined) return;
    if (this.closing.signal.aborted) {
      await client.close();
      return;
    }
    this.current = client;
    const changes = client.status();
    this.listenToAll();
    // The pings must be watched meanwhile, because the server can die before it has confirmed the subscriptions.
    client.flush().then(
      () => this.up(client),
      (error: Error) => this.logError(error.message),
    );
    try {
      for await (const change of changes) {
        if (change.type === 'disconnect') this.down('connection lost');
        else if (change.type === 'reconnect') this.up(client);
        else if (change.type === 'ping') this.pinged(client, change.pendingPings - 1);
        else if (change.type === 'error') this.logError(change.error.message);
      }
    } finally {
      this.down('connection closed');
      this.current = undefined;
      await client.close();
    }
  }

  private async clientOptions(): Promise<ConnectionOptions> {
    const { credsAuthenticator } = await import('@nats-io/transport-node');
    const { servers, credentialsFile, tls, purpose = '' } = this.options;
    const urls = servers.map(parseServerUrl);
    // The configuration requires the same credentials in all URLs.
    const { user, pass, token } = urls[0]!;
    return {
      servers: urls.map(({ server }) => server),
      name: `trunkline ${this.cluster} ${this.node} ${purpose}`.trimEnd(),
      inboxPrefix: this.subjectOf(this.node, 'inbox'),
      timeout: Math.ceil(this.lease * CONNECT_TIMEOUT),
      pingInterval: Math.ceil(this.lease * PING_INTERVAL),
      // `pinged` detects a dead server instead of the client.
      maxPingOut: Number.MAX_SAFE_INTEGER,
      maxReconnectAttempts: -1,
      reconnectTimeWait: RECONNECT_DELAY_MS,
      ignoreAuthErrorAbort: true,
      // Otherwise every request captures two stack traces in advance.
      noAsyncTraces: true,
      // The credentials file is reread on every connection, because credentials are rotated before they expire.
      ...(credentialsFile && { authenticator: credsAuthenticator(() => readCredentials(credentialsFile)) }),
      ...(user === undefined ? {} : { user, pass: pass ?? '' }),
      ...(token === undefined ? {} : { token }),
      ...(usesTls(this.options) && { tls: tlsOf(tls) }),
    };
  }

  private up(client: NatsClient): void {
    if (this.client !== undefined || this.current !== client) return;
    this.client = client;
    this.lastError = '';
    this.failedAttempts.clear();
    this.log.info({ server: client.getServer(), purpose: this.options.purpose }, 'connected to NATS');
    for (const user of this.users) this.guard(() => user.connected(client));
  }

  private down(reason: string): void {
    if (this.client === undefined) return;
    this.client = undefined;
    if (!this.closing.signal.aborted)
      this.log.warn({ failure: 'cluster', reason, purpose: this.options.purpose }, 'no connection to NATS');
    for (const user of this.users) this.guard(() => user.disconnected(reason));
  }

  /** Warns once per outage for each server and cause. The attempts alternate between the servers. */
  private logFailure(server: string, reason: string): void {
    const { failedAttempts } = this;
    const failure = `${server}: ${reason}`;
    this.logTrouble(failedAttempts.has(failure) ? 'debug' : 'warn', { server, reason });
    if (failedAttempts.size >= MAX_FAILURES) failedAttempts.clear();
    failedAttempts.add(failure);
  }

  private logError(reason: string): void {
    this.logTrouble(reason === this.lastError ? 'debug' : 'warn', { reason });
    this.lastError = reason;
  }

  private logTrouble(level: 'debug' | 'warn', fields: { server?: string; reason: string }): void {
    if (this.closing.signal.aborted) return;
    const { servers, purpose } = this.options;
    this.log[level](
      { failure: 'cluster', servers: servers.map((url) => new URL(url).host), purpose, ...fields },
      'NATS',
    );
  }

  /** Logs exceptions from `action`, which the NATS client would only print to the console. */
  guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.log.error({ failure: 'internal', err: error }, 'failed to handle a NATS event');
    }
  }

  async close(): Promise<void> {
    this.closing.abort();
    await this.current?.close();
    await this.run;
  }
}

function tlsOf({ caFile, certificateFile, keyFile }: NatsTls = {}): TlsOptions {
  return {
    ...(caFile && { caFile }),
    ...(certificateFile && { certFile: certificateFile }),
    ...(keyFile && { keyFile }),
  };
}

interface ServerUrl {
  readonly server: string;
  readonly user?: string;
  readonly pass?: string;
  readonly token?: string;
}

/** Splits a NATS URL into address and credentials, because the client does not accept credentials in the address. */
function parseServerUrl(text: string): ServerUrl {
  const { host, username, password } = new URL(text);
  const place = { server: host };
  if (username === '') return place;
  const name = decodeURIComponent(username);
  return password === '' ? { ...place, token: name } : { ...place, user: name, pass: decodeURIComponent(password) };
}
