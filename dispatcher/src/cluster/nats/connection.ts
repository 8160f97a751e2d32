import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import type { ConnectionOptions, Msg, NatsConnection as NatsClient } from '@nats-io/transport-node';
import type { Log } from '@trunkline/proto';

/** How NATS is reached, and what it is shown. */
export interface NatsOptions {
  /** `nats://` or `tls://`, with a user and a password or a token before the host if NATS wants them. */
  readonly servers: readonly string[];
  readonly credentialsFile?: string | undefined;
  readonly tls?: NatsTls | undefined;
}

/** Paths of PEM files. */
export interface NatsTls {
  readonly caFile?: string | undefined;
  readonly certificateFile?: string | undefined;
  readonly keyFile?: string | undefined;
}

/** Takes what comes for one kind of subject. `rest` is the subject behind the kind. */
export type NatsReceiver = (rest: string, message: Msg) => void;

/** Who wants to know whether there is a connection. */
export interface NatsUser {
  connected(client: NatsClient): void;
  disconnected(reason: string): void;
}

/** Pause between two attempts to connect, ms. */
const RETRY = 250;
/** An attempt to connect to one server may take so long, ms. */
const ATTEMPT = 3000;
/** A server that answers none of so many pings with this pause, ms, is gone. The client's default notices after minutes. */
const PING = 2000;
const MAX_PINGS = 2;

/**
 * The one connection of a node to NATS. It has one subscription for everything that is sent to the node, made before anybody hears of
 * the connection, so nothing is sent into a void. A server that goes is replaced by another one; without any it tries for ever.
 */
export class NatsConnection {
  /** The present client; undefined while there is no connection. */
  client: NatsClient | undefined = undefined;
  private current: NatsClient | undefined = undefined;
  private readonly users: NatsUser[] = [];
  private readonly receivers = new Map<string, NatsReceiver>();
  private readonly prefix: string;
  private readonly closing = new AbortController();
  private readonly run: Promise<void>;
  /** What was last logged, so that a server that stays away fills no log. */
  private trouble = '';

  constructor(
    private readonly options: NatsOptions,
    readonly cluster: string,
    readonly node: string,
    private readonly log: Log,
  ) {
    this.prefix = this.subjectOf(node, '');
    this.run = this.keep();
  }

  /** What is sent to a node has its name in the subject. */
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

  /** Largest payload that the server takes, bytes. */
  get maxPayload(): number {
    return this.client?.info?.max_payload ?? 1024 * 1024;
  }

  /** Sends without waiting. Returns whether there is a connection. */
  publish(subject: string, data: Uint8Array, reply?: string): boolean {
    if (this.client === undefined) return false;
    try {
      this.client.publish(subject, data, reply === undefined ? {} : { reply });
      return true;
    } catch (error) {
      this.log.error({ err: error }, 'NATS takes no message');
      return false;
    }
  }

  /** Goes to another server, if there is one. */
  changeServer(): void {
    const { client } = this;
    if (client === undefined || Math.max(this.options.servers.length, client.info?.connect_urls?.length ?? 0) < 2)
      return;
    this.log.warn({ server: client.getServer() }, 'the NATS server keeps no leases: another one is tried');
    client.reconnect().catch((error: Error) => this.note(error.message));
  }

  private async keep(): Promise<void> {
    while (!this.closing.signal.aborted) {
      try {
        await this.connectOnce();
      } catch (error) {
        this.note((error as Error).message);
      }
      await pause(RETRY, undefined, { signal: this.closing.signal }).catch(() => {});
    }
  }

  /** Resolves when the client has given up. It looks for other servers by itself. */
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
      else this.note(error.message);
    };
    client.subscribe(`${this.prefix}>`, { callback });
    try {
      await client.flush();
      this.up(client);
      for await (const change of changes) {
        if (change.type === 'disconnect') this.down('connection lost');
        else if (change.type === 'reconnect') this.up(client);
        else if (change.type === 'error') this.note(change.error.message);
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
    const places = servers.map(placeOf);
    const { user, pass, token } = places[0]!;
    return {
      servers: places.map(({ server }) => server),
      name: `trunkline ${this.cluster} ${this.node}`,
      timeout: ATTEMPT,
      pingInterval: PING,
      maxPingOut: MAX_PINGS,
      maxReconnectAttempts: -1,
      reconnectTimeWait: RETRY,
      ignoreAuthErrorAbort: true,
      // read anew for each connection, as credentials are replaced before they expire
      ...(credentialsFile && { authenticator: credsAuthenticator(() => readFileSync(credentialsFile)) }),
      ...(user === undefined ? {} : { user, pass: pass ?? '' }),
      ...(token === undefined ? {} : { token }),
      ...((tls !== undefined || places.some(({ secure }) => secure)) && { tls: tlsOf(tls) }),
    };
  }

  private up(client: NatsClient): void {
    if (this.client !== undefined) return;
    this.client = client;
    this.trouble = '';
    this.log.info({ server: client.getServer() }, 'connected to NATS');
    for (const user of this.users) this.guard(() => user.connected(client));
  }

  private down(reason: string): void {
    if (this.client === undefined) return;
    this.client = undefined;
    if (!this.closing.signal.aborted) this.log.warn({ reason }, 'no connection to NATS');
    for (const user of this.users) this.guard(() => user.disconnected(reason));
  }

  private note(trouble: string): void {
    if (trouble === this.trouble || this.closing.signal.aborted) return;
    this.trouble = trouble;
    this.log.warn({ servers: this.options.servers.map((server) => placeOf(server).server), reason: trouble }, 'NATS');
  }

  private received(message: Msg): void {
    const { subject } = message;
    const start = this.prefix.length;
    const dot = subject.indexOf('.', start);
    const kind = dot < 0 ? subject.slice(start) : subject.slice(start, dot);
    const receiver = this.receivers.get(kind);
    if (receiver !== undefined) this.guard(() => receiver(dot < 0 ? '' : subject.slice(dot + 1), message));
  }

  /** The client ends its connection when a receiver throws. */
  guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.log.error({ err: error }, 'a fault at what came from NATS');
    }
  }

  async close(): Promise<void> {
    this.closing.abort();
    await this.current?.close();
    await this.run;
  }
}

interface NatsPlace {
  readonly server: string;
  readonly secure: boolean;
  readonly user?: string;
  readonly pass?: string;
  readonly token?: string;
}

/** The client takes addresses without the credentials that a URL of NATS may have. */
function placeOf(text: string): NatsPlace {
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
