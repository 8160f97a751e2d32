import type { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { acceptSlices, takeDescriptor } from '@trunkline/proto/internal/node';
import type { HttpLimits } from './responses.js';

/**
 * Number of connections that the HTTP port accepts after the process has reached its connection limit.
 * @limit Connections beyond the process's limit | {count} | The oldest is closed. WebSocket, plain HTTP and live views
 * get status 503.
 */
const SPARE_CONNECTIONS = 16;
/**
 * Fraction of the process's connection limit for keep-alive connections, so that idle ones cannot lock out sessions.
 * @limit Keep-alive connections, except streams | {count httpLimits.keepAliveConnections}, at most {share} of the
 * process's limit | Further responses have `Connection: close`.
 */
const KEEP_ALIVE_SHARE = 1 / 4;
/** Estimated memory of the request and response objects of one pipelined request, in bytes. */
const REQUEST_BYTES = 2048;
/** Maximum part of a request body that Node.js buffers before the body is read, in bytes. */
const BUFFERED_BODY_BYTES = 128 * 1024;
/** Number of pipelined requests after which the event loop gets a turn, so that a long pipeline delays no session. */
const MAX_PIPELINED_RUN = 16;

interface PendingRequest {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly bytes: number;
}

interface Connection {
  /** The TCP socket, also under TLS. */
  readonly socket: Socket;
  readonly endpoints: string;
  /** Pipelined requests that wait for the response to an earlier request. */
  readonly pipelined: PendingRequest[];
  /** The response in progress, unless it is a stream. */
  response: ServerResponse | undefined;
  /** The same, if it is to close the connection because of a shutdown or the limit on keep-alive connections. */
  lastResponse: ServerResponse | undefined;
  isForgotten: boolean;
}

/**
 * Limits the connections of the HTTP port so that a health check always gets through. A new connection is never
 * refused, because its purpose is unknown until its request arrives. At a limit, the connection that has waited longest
 * for its first request is closed instead. An idle keep-alive connection is not closed, because its client may be
 * sending a request at that moment. These connections are limited by announcing `Connection: close` on the others.
 */
export class HttpConnections {
  /** All connections by their endpoints, which are the only public link from a TLS socket to its TCP socket. */
  private readonly all = new Map<string, Connection>();
  /** The connections by the sockets of their requests, which saves building the key for every request. */
  private readonly bySocket = new WeakMap<Socket, Connection>();
  /** Connections whose first request has not arrived yet, oldest first. */
  private readonly opening = new Set<Connection>();
  /** Connections that count toward the limit on keep-alive connections, whether idle or not. */
  private readonly keptAlive = new Set<Connection>();
  /** The connections in `keptAlive` that are between two requests. */
  private readonly idle = new Set<Connection>();
  /** The other connections whose response has ended, oldest first. */
  private readonly surplus = new Set<Connection>();
  /** Connections with a request in progress, oldest first. */
  private readonly busy = new Set<Connection>();
  /** Connections whose request in progress is a session. The session limits apply to these instead. */
  private readonly sessions = new Set<Connection>();
  /** Connections that use one of the file descriptors kept for health checks, oldest first. */
  private readonly spare = new Set<Connection>();
  private readonly maxKeptAlive: number;
  private pipelinedBytes = 0;
  private pipelinedRun = 0;
  /** Before a delayed shutdown, responses first announce `Connection: close`, and idle connections are closed later. */
  private reuse: 'allowed' | 'ending' | 'ended' = 'allowed';

  /** @param processLimit Maximum number of connections on all listeners of the process. */
  constructor(
    private readonly limits: HttpLimits,
    readonly processLimit: number | undefined,
    private readonly handle: (request: IncomingMessage, response: ServerResponse) => void,
    /** Called when a limit closes a connection whose request has not been answered. */
    private readonly onEvicted: () => void,
  ) {
    this.maxKeptAlive = Math.min(limits.keepAliveConnections, (processLimit ?? Infinity) * KEEP_ALIVE_SHARE);
  }

  /** Whether more requests are in progress than the limit allows. */
  get isOverloaded(): boolean {
    return this.busy.size > this.limits.connections;
  }

  accept(socket: Socket): void {
    if (socket.remoteAddress === undefined) {
      socket.destroy();
      return;
    }
    if (this.all.size - this.sessions.size - this.idle.size >= this.limits.sockets) {
      this.closeFirst(this.surplus, this.opening, this.busy);
    }
    const endpoints = endpointsOf(socket);
    const connection: Connection = {
      socket,
      endpoints,
      pipelined: [],
      response: undefined,
      lastResponse: undefined,
      isForgotten: false,
    };
    if (!takeDescriptor(socket, this.processLimit)) {
      if (this.spare.size >= SPARE_CONNECTIONS) {
        const waiting = [...this.spare].filter((other) => !this.isInUse(other));
        this.closeFirst(waiting, this.spare);
      }
      this.spare.add(connection);
    }
    this.all.set(connection.endpoints, connection);
    this.opening.add(connection);
    socket.on('close', () => this.forget(connection));
  }

  /**
   * Handles a request once the earlier requests of its connection have been answered. Pipelined requests therefore take
   * effect in order, and hold nothing that would have to be released if the client disconnects. Node.js emits no
   * `close` event for a response that is still queued.
   */
  enqueue(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.find(request.socket);
    // A request that arrives after the connection's last response could not be answered, so it must have no effect.
    if (connection === undefined || request.socket.writableEnded) request.socket.destroy();
    else if (!this.isInUse(connection)) this.start(connection, request, response);
    else {
      const bytes = memoryOf(request);
      connection.pipelined.push({ request, response, bytes });
      this.pipelinedBytes += bytes;
      if (this.pipelinedBytes > this.limits.pipelinedBytes) this.closeFirst([connection]);
    }
  }

  private find(socket: Socket): Connection | undefined {
    let connection = this.bySocket.get(socket);
    if (connection === undefined) {
      connection = this.all.get(endpointsOf(socket));
      if (connection !== undefined) this.bySocket.set(socket, connection);
    }
    return connection?.isForgotten ? undefined : connection;
  }

  private start(connection: Connection, request: IncomingMessage, response: ServerResponse): void {
    this.opening.delete(connection);
    if (!this.idle.delete(connection)) this.surplus.delete(connection);
    this.busy.add(connection);
    connection.response = response;
    if (response.shouldKeepAlive && (this.reuse !== 'allowed' || !this.keepAlive(connection)))
      announceClose(connection);
    if (hasBody(request)) request.socket.destroySoon = lingeringClose(request);
    const { socket } = request;
    response.on('close', () => {
      this.finished(connection);
      // Whether a slice follows is decided at the end of this iteration.
      if (acceptSlices.isBurst) setImmediate(() => this.pauseForSlice(connection, socket));
    });
    const handle = () => {
      if (response.socket?.destroyed === false) this.handle(request, response);
    };
    // A response still waits for the socket if Node.js has answered an earlier request itself, as it does with 417.
    if (response.socket === null) response.once('socket', () => process.nextTick(handle));
    else handle();
  }

  /** Leaves a connection's next request unread during the listeners' time slice. */
  private pauseForSlice(connection: Connection, socket: Socket): void {
    if (!acceptSlices.isActive || !this.idle.has(connection)) return;
    socket.pause();
    acceptSlices.defer(() => socket.resume());
  }

  /** Counts a connection toward the limit on keep-alive connections. Returns false if there is no room for it. */
  private keepAlive(connection: Connection): boolean {
    if (this.keptAlive.has(connection)) return true;
    if (this.keptAlive.size >= this.maxKeptAlive || this.spare.has(connection)) return false;
    this.keptAlive.add(connection);
    return true;
  }

  private finished(connection: Connection): void {
    if (this.sessions.delete(connection)) this.busy.add(connection);
    if (!this.busy.has(connection)) return;
    if (connection.pipelined.length > 0 && ++this.pipelinedRun >= MAX_PIPELINED_RUN) {
      this.pipelinedRun = 0;
      acceptSlices.defer(() => this.next(connection));
    } else this.next(connection);
  }

  private next(connection: Connection): void {
    if (!this.busy.delete(connection)) return;
    connection.response = undefined;
    const next = connection.pipelined.shift();
    if (next !== undefined) {
      this.pipelinedBytes -= next.bytes;
      this.start(connection, next.request, next.response);
      return;
    }
    const isKept = connection.socket.writable && connection.lastResponse === undefined && this.keepAlive(connection);
    if (!isKept) this.keptAlive.delete(connection);
    (isKept ? this.idle : this.surplus).add(connection);
    if (isKept && this.reuse === 'ended') this.close(connection);
  }

  /** Makes clients open a new connection after their next response, which a TCP load balancer passes to another node. */
  endKeepAlive(): void {
    this.reuse = 'ending';
    for (const connection of [...this.busy, ...this.sessions])
      if (connection.pipelined.length === 0) announceClose(connection);
  }

  /** Closes the connections that are between two requests, now and later, because their next request would get 503. */
  closeIdle(): void {
    this.reuse = 'ended';
    for (const connection of this.idle) this.close(connection);
  }

  /** Whether a connection may stay open indefinitely. The spare file descriptors are only for short requests. */
  mayStayOpen(socket: Socket): boolean {
    const connection = this.find(socket);
    if (connection === undefined) return false;
    if (this.spare.has(connection) && takeDescriptor(connection.socket, this.processLimit)) {
      this.spare.delete(connection);
    }
    return !this.spare.has(connection);
  }

  /** Whether a response is in progress on a connection. */
  isBusy(socket: Socket): boolean {
    const connection = this.find(socket);
    return connection !== undefined && this.isInUse(connection);
  }

  private isInUse(connection: Connection): boolean {
    return this.busy.has(connection) || this.sessions.has(connection);
  }

  /** Stops counting a connection until its current response, which is served by a session, has ended. */
  becomeSession(socket: Socket): void {
    const connection = this.find(socket);
    if (connection !== undefined && this.busy.delete(connection)) this.sessions.add(connection);
  }

  /**
   * Exempts a connection from the limit on keep-alive connections while it carries a stream, which can last for days
   * and must not announce `Connection: close` (see `beginStream`).
   */
  becomeStream(socket: Socket): void {
    const connection = this.find(socket);
    if (connection === undefined) return;
    this.keptAlive.delete(connection);
    if (connection.lastResponse !== undefined) connection.lastResponse.shouldKeepAlive = true;
    connection.lastResponse = undefined;
    connection.response = undefined;
  }

  /** Stops counting a connection that has become a WebSocket. The session limits apply to the connection instead. */
  release(socket: Socket): void {
    const connection = this.find(socket);
    if (connection !== undefined) this.forget(connection);
  }

  closeAll(): void {
    for (const connection of this.all.values()) this.close(connection);
  }

  /** Closes the first connection of the first group that has one. */
  private closeFirst(...groups: Iterable<Connection>[]): void {
    for (const [connection] of groups) {
      if (connection === undefined) continue;
      if (!this.surplus.has(connection)) this.onEvicted();
      this.close(connection);
      return;
    }
  }

  private close(connection: Connection): void {
    this.forget(connection);
    connection.socket.destroy();
  }

  private forget(connection: Connection): void {
    connection.isForgotten = true;
    if (this.all.get(connection.endpoints) === connection) this.all.delete(connection.endpoints);
    const { opening, keptAlive, idle, surplus, busy, sessions, spare } = this;
    for (const group of [opening, keptAlive, idle, surplus, busy, sessions, spare]) group.delete(connection);
    for (const { bytes } of connection.pipelined.splice(0)) this.pipelinedBytes -= bytes;
  }
}

function announceClose(connection: Connection): void {
  const { response } = connection;
  if (!response?.shouldKeepAlive || response.headersSent) return;
  response.shouldKeepAlive = false;
  connection.lastResponse = response;
}

const endpointsOf = ({ remoteAddress, remotePort, localAddress }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress}`;

const hasBody = ({ headers }: IncomingMessage): boolean =>
  headers['content-length'] !== undefined || headers['transfer-encoding'] !== undefined;

/**
 * Delays the close of a connection until the request's body has arrived (RFC 9112 §9.6). Closing a socket with unread
 * data resets it, and a client that is still sending then never reads the response. The request timeout bounds the
 * delay. Node.js has no option for this, and calls `destroySoon` after the last response of a connection. The function
 * is returned, because V8 creates a literal that is assigned to a property in the old generation, where it would keep
 * the request until a full collection.
 */
function lingeringClose(request: IncomingMessage): () => void {
  const { socket } = request;
  return () => {
    const close = () => Socket.prototype.destroySoon.call(socket);
    if (request.complete) close();
    else {
      socket.end();
      request.once('end', close).resume();
    }
  };
}

function memoryOf({ url = '', rawHeaders, headers }: IncomingMessage): number {
  const body = headers['transfer-encoding'] === undefined ? Number(headers['content-length'] ?? 0) : Infinity;
  const head = rawHeaders.reduce((sum, text) => sum + text.length + 32, url.length);
  return REQUEST_BYTES + head + Math.min(body, BUFFERED_BODY_BYTES);
}
