import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createSecureServer, type Server as SecureServer } from 'node:https';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type Log, TrunklineError } from '@trunkline/proto';
import { withTlsReasons } from '@trunkline/proto/internal/connect';
import { acceptSlices, connectionLimit, queueHandshakes, RateLimitedWarnings } from '@trunkline/proto/internal/node';
import type { HttpDefinition, TlsDefinition } from '../routing/configuration.js';
import { HttpConnections } from './connections.js';
import type { HttpLimits } from './responses.js';

/**
 * Keep-alive timeout in milliseconds, longer than the usual Prometheus scrape interval.
 * @commonLimit Idle time of a keep-alive connection | {ms} | The connection is closed.
 */
const IDLE_MS = 65_000;
/**
 * Maximum size of the request headers, in bytes. A token of 16 KB takes 22 KB as an HTTP Basic password.
 * @commonLimit Request headers | {bytes} | Status 431
 */
const MAX_HEADERS = 32 * 1024;
/** Length of the kernel's queue of new connections. All pages reconnect at once after a restart. */
const BACKLOG = 4096;

export interface HttpHandlers {
  request(request: IncomingMessage, response: ServerResponse): void;
  webSocket(request: IncomingMessage, socket: Duplex, head: Buffer): void;
}

/** The server socket of the HTTP port, with or without TLS. */
export class HttpPort {
  private readonly server: Server | SecureServer;
  private readonly warnings: RateLimitedWarnings;

  private constructor(
    tls: TlsDefinition | undefined,
    readonly connections: HttpConnections,
    { requestMs }: HttpLimits,
    private readonly log: Log,
  ) {
    const options = {
      // Other offers, such as `Upgrade: h2c`, are ignored and answered over HTTP/1.1 (RFC 9110 §7.8).
      shouldUpgradeCallback: ({ headers }: IncomingMessage) => headers.upgrade?.toLowerCase() === 'websocket',
      headersTimeout: requestMs,
      requestTimeout: requestMs,
      connectionsCheckingInterval: Math.min(1000, requestMs),
      keepAliveTimeout: IDLE_MS,
      maxHeaderSize: MAX_HEADERS,
      // Health checks may omit the Host header. `Guards` requires the header for all other paths.
      requireHostHeader: false,
      noDelay: true,
    };
    this.warnings = new RateLimitedWarnings(log);
    this.server =
      tls === undefined
        ? createServer(options)
        : createSecureServer({ ...options, handshakeTimeout: requestMs, cert: tls.certificate, key: tls.key });
    if (tls !== undefined) queueHandshakes(this.server, connections.processLimit, this.warnings);
    this.server.on('connection', acceptSlices.accepted);
    this.server.on('connection', (socket: Socket) => connections.accept(socket));
    this.server.on('request', (request, response) => connections.enqueue(request, response));
    this.server.on('tlsClientError', ({ code, message }: NodeJS.ErrnoException) => {
      // A load balancer's TCP check connects and disconnects without a handshake.
      if (code !== 'ECONNRESET')
        this.warnings.warn('TLS handshake with an HTTP client failed', {
          failure: 'connection',
          error: withTlsReasons(message),
        });
    });
  }

  /** Creates a port that is not bound yet. */
  static async create(
    { tls }: HttpDefinition,
    handlers: HttpHandlers,
    limits: HttpLimits,
    log: Log,
  ): Promise<HttpPort> {
    const onEvicted = () => log.debug({ failure: 'limit' }, 'HTTP connection closed: connection limit reached');
    const connections = new HttpConnections(limits, await connectionLimit(), handlers.request, onEvicted);
    const port = new HttpPort(tls, connections, limits, log);
    port.server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      socket.on('error', () => {});
      // The handshake of a pipelined upgrade would be written into the middle of an earlier response.
      if (connections.isBusy(request.socket)) socket.destroy();
      else handlers.webSocket(request, socket, head);
    });
    return port;
  }

  /**
   * Binds the port, and resolves with HOST:PORT including the port number that was actually bound.
   * @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID
   */
  async bind({ address, ifTaken, tls }: HttpDefinition): Promise<string> {
    const [, given, digits] = /^(.*):(\d+)$/.exec(address)!;
    const name = given === '*' ? '0.0.0.0' : given!;
    const listen = async (port: number) => {
      this.server.listen({ host: name.replace(/^\[|\]$/g, ''), port, backlog: BACKLOG, exclusive: true });
      await once(this.server, 'listening');
    };
    try {
      await listen(Number(digits));
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      const url = `${tls === undefined ? 'http' : 'https'}://${address}`;
      if (code !== 'EADDRINUSE') throw new TrunklineError('ADDRESS_INVALID', `${url}: ${message}`);
      if (ifTaken === 'fail') throw new TrunklineError('ADDRESS_IN_USE', `${url} is already in use`);
      await listen(0);
    }
    this.server.on('error', (error) =>
      this.log.warn({ failure: 'internal', error: error.message }, 'the HTTP listener failed'),
    );
    const bound = this.server.address();
    return `${name}:${typeof bound === 'object' && bound !== null ? bound.port : 0}`;
  }

  /** Whether a connection may become a session or a live view. False at the limit of open files. */
  mayStayOpen(socket: Socket): boolean {
    if (this.connections.mayStayOpen(socket)) return true;
    this.warnings.warn('session or live view rejected: connection limit reached', { failure: 'limit' });
    return false;
  }

  /** Replaces the TLS certificate for future connections. */
  renew({ certificate, key }: TlsDefinition): void {
    if ('setSecureContext' in this.server) this.server.setSecureContext({ cert: certificate, key });
  }

  /** Closes the HTTP connections, and resolves once the WebSocket connections have closed too. */
  async close(): Promise<void> {
    this.warnings.close();
    if (!this.server.listening) return;
    const closed = once(this.server, 'close');
    this.server.close();
    this.connections.closeAll();
    await closed;
  }
}
