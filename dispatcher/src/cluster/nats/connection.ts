import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import type { ConnectionOptions, Msg, NatsConnection as NatsClient } from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';

/** Server addresses and credentials for the NATS connection. */
export interface NatsOptions {
  /** `nats://` or `tls://` URLs, optionally with `user:password@` or `token@` before the host. */
  readonly servers: readonly string[];
  readonly credentialsFile?: string | undefined;
  readonly tls?: NatsTls | undefined;
}

/** Paths of the PEM files for a TLS connection to NATS. */
export interface NatsTls {
  readonly caFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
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
/** Timeout for connecting to one NATS server, in ms. */
const CONNECT_TIMEOUT_MS = 3000;
/** Interval between pings to the NATS server, in ms. The client's default takes minutes to detect a dead server. */
const PING_INTERVAL_MS = 2000;
const MAX_PINGS = 2;

/**
 * A node's connection to NATS, which fails over between servers and reconnects indefinitely. One wildcard subscription
 * receives all messages for the node. It is created before the connection is reported as up, so no reply is missed.
 */
export class NatsConnection {
  /** The NATS client, or undefined while disconnected. */
  client: NatsClient | undefined = undefined;
  private current: NatsClient | undefined = undefined;
  private readonly users: NatsUser[] = [];
  private readonly receivers = new Map<string, NatsReceiver>();
  private readonly prefix: string;
  private readonly closing = new AbortController();
  private readonly run: Promise<void>;
  /** The last error logged, used to suppress repeats during an outage. */
  private lastError = '';

  constructor(
    private readonly options: NatsOptions,
    readonly cluster: string,
    readonly node: string,
    private readonly log: Log,
  ) {
    this.prefix = this.subjectOf(node, '');
    this.run = this.stayConnected();
  }

  /** Returns a NATS subject that is addressed to the given node. */
  subjectOf(node: string, rest: string): string {
    return `trunkline.${this.cluster}.${node}.${rest}`;
  }

  receive(kind: string, receiver: NatsReceiver): void {
    this.receivers.set(kind, receiver);
  }

  addUser(user: NatsUser): void {
    this.users.push(user);
    if (this.client !== undefined) user.connected(this.client);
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
      this.log.error({ err: error }, 'failed to publish to NATS');
      return false;
    }
  }

  /** Reconnects to a different NATS server, if more than one server is known. */
  changeServer(): void {
    const { client } = this;
    if (client === undefined || Math.max(this.options.servers.length, client.info?.connect_urls?.length ?? 0) < 2)
      return;
    this.log.warn(
      { server: client.getServer() },
      'the lease store is unavailable on this NATS server: trying another server',
    );
    client.reconnect().catch((error: Error) => this.logError(error.message));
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
    const { connect } = await import('@nats-io/transport-node');
    const client = await connect(await this.clientOptions());
    if (this.closing.signal.aborted) {
      await client.close();
      return;
    }
    this.current = client;
    const changes = client.status();
    const callback = (error: Error | null, message: Msg) => {
      if (error === null) this.received(message);
      else this.logError(error.message);
    };
    client.subscribe(`${this.prefix}>`, { callback });
    try {
      await client.flush();
      this.up(client);
      for await (const change of changes) {
        if (change.type === 'disconnect') this.down('connection lost');
        else if (change.type === 'reconnect') this.up(client);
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
    const { servers, credentialsFile, tls } = this.options;
    const urls = servers.map(parseServerUrl);
    const { user, pass, token } = urls[0]!;
    return {
      servers: urls.map(({ server }) => server),
      name: `trunkline ${this.cluster} ${this.node}`,
      timeout: CONNECT_TIMEOUT_MS,
      pingInterval: PING_INTERVAL_MS,
      maxPingOut: MAX_PINGS,
      maxReconnectAttempts: -1,
      reconnectTimeWait: RECONNECT_DELAY_MS,
      ignoreAuthErrorAbort: true,
      // The credentials file is reread on every connection, because credentials are rotated before they expire.
      ...(credentialsFile && { authenticator: credsAuthenticator(() => readFileSync(credentialsFile)) }),
      ...(user === undefined ? {} : { user, pass: pass ?? '' }),
      ...(token === undefined ? {} : { token }),
      ...((tls !== undefined || urls.some(({ secure }) => secure)) && { tls: tlsOf(tls) }),
    };
  }

  private up(client: NatsClient): void {
    if (this.client !== undefined) return;
    this.client = client;
    this.lastError = '';
    this.log.info({ server: client.getServer() }, 'connected to NATS');
    for (const user of this.users) this.guard(() => user.connected(client));
  }

  private down(reason: string): void {
    if (this.client === undefined) return;
    this.client = undefined;
    if (!this.closing.signal.aborted) this.log.warn({ reason }, 'no connection to NATS');
    for (const user of this.users) this.guard(() => user.disconnected(reason));
  }

  private logError(trouble: string): void {
    if (trouble === this.lastError || this.closing.signal.aborted) return;
    this.lastError = trouble;
    this.log.warn(
      { servers: this.options.servers.map((server) => parseServerUrl(server).server), reason: trouble },
      'NATS',
    );
  }

  private received(message: Msg): void {
    const { subject } = message;
    const start = this.prefix.length;
    const dot = subject.indexOf('.', start);
    const kind = dot < 0 ? subject.slice(start) : subject.slice(start, dot);
    const receiver = this.receivers.get(kind);
    if (receiver !== undefined) this.guard(() => receiver(dot < 0 ? '' : subject.slice(dot + 1), message));
  }

  /** Logs exceptions from `action`. The NATS client would close its connection if a callback threw. */
  guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.log.error({ err: error }, 'failed to handle a NATS event');
    }
  }

  async close(): Promise<void> {
    this.closing.abort();
    await this.current?.close();
    await this.run;
  }
}

interface ServerUrl {
  readonly server: string;
  readonly secure: boolean;
  readonly user?: string;
  readonly pass?: string;
  readonly token?: string;
}

/** Splits a NATS URL into address and credentials, because the client does not accept credentials in the address. */
function parseServerUrl(text: string): ServerUrl {
  const { protocol, host, username, password } = new URL(text);
  const place = { server: host, secure: protocol === 'tls:' };
  if (username === '') return place;
  const name = decodeURIComponent(username);
  return password === '' ? { ...place, token: name } : { ...place, user: name, pass: decodeURIComponent(password) };
}

function tlsOf({ caFile, certificateFile, keyFile }: NatsTls = {}): NonNullable<ConnectionOptions['tls']> {
  return {
    ...(caFile === undefined ? {} : { caFile }),
    ...(certificateFile === undefined ? {} : { certFile: certificateFile }),
    ...(keyFile === undefined ? {} : { keyFile }),
  };
}
