import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Server as SecureServer } from 'node:https';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { LinkEvents } from '../../ports.js';
import { conceal } from '../../secrets.js';
import { acceptSlices } from '../accept-slices.js';
import type { WebAddress } from '../address.js';
import { admit, connectionLimit } from '../open-files.js';
import { SocketListener } from '../socket-listener.js';
import { withTlsReasons } from '../tls-errors.js';
import { queueHandshakes } from '../tls-queue.js';
import { refuseUpgrade, WsAcceptor } from './acceptor.js';
import { Origins, ownHosts } from './origins.js';
import { TrustedProxies } from './proxies.js';
import { certificateOf, type WsSettings } from './settings.js';

/** Interval at which the HTTP server checks for timed-out requests, in milliseconds. */
const checkIntervalMs = 2000;
const keepAliveMs = 60_000;

/** Listener on one `ws://` or `wss://` address. */
export class WsListener extends SocketListener<WsSettings> {
  private server: Server | SecureServer | undefined = undefined;
  private acceptor: WsAcceptor | undefined = undefined;
  private origins: Origins | undefined = undefined;
  private proxies = new TrustedProxies();
  private readonly path: string;

  constructor(
    private readonly text: string,
    private place: WebAddress,
    private readonly events: LinkEvents,
    settings: WsSettings,
  ) {
    super(text, settings);
    // Normalize the path to the form that clients send in their requests.
    this.path = new URL(place.path, 'ws://host').pathname;
  }

  protected async begin(): Promise<number> {
    const server = await this.createServer();
    const acceptor = await WsAcceptor.open(() => this.address, this.events, this.settings, this.warnings);
    const maxConnections = await connectionLimit();
    this.assertOpen();
    this.server = server;
    this.acceptor = acceptor;
    if (this.place.scheme === 'wss') queueHandshakes(server, maxConnections, this.warnings);
    server.on('connection', acceptSlices.accepted);
    server.on('connection', (socket: Socket) => {
      if (!admit(socket, maxConnections)) this.acceptFailed(`the limit of ${maxConnections} connections is reached`);
    });
    server.on('upgrade', (request, socket, head) => this.upgrade(request, socket, head));
    server.on('request', (request: IncomingMessage, response: ServerResponse) => {
      request.resume();
      response.writeHead(426, { connection: 'close', upgrade: 'websocket', 'content-type': 'text/plain' });
      response.end('this port accepts only WebSocket connections\n');
    });
    const { host, port } = this.place;
    server.listen({ host: host === '*' ? '0.0.0.0' : host, port, exclusive: true });
    await once(server, 'listening');
    server.on('error', (error) => this.acceptFailed(error));
    const bound = server.address();
    const real = bound !== null && typeof bound === 'object' ? bound.port : port;
    this.place = { ...this.place, port: real };
    this.renew();
    return real;
  }

  private async createServer(): Promise<Server | SecureServer> {
    const { strangerMs } = this.settings;
    const options = {
      headersTimeout: strangerMs,
      requestTimeout: strangerMs,
      connectionsCheckingInterval: Math.min(checkIntervalMs, strangerMs),
      maxHeaderSize: 32 * 1024,
      keepAlive: true,
      keepAliveInitialDelay: keepAliveMs,
      noDelay: true,
    };
    if (this.place.scheme === 'ws') {
      const { createServer } = await import('node:http');
      return createServer(options);
    }
    const { createServer } = await import('node:https');
    const { certificate, key } = certificateOf(this.settings, this.text);
    const server = createServer({ ...options, handshakeTimeout: strangerMs, cert: certificate, key });
    conceal(server, 'key');
    server.on('tlsClientError', (error) => {
      this.settings.counters.refusedHandshakes++;
      this.warnings.warn('handshake refused', { address: this.address, reason: withTlsReasons(error.message) });
    });
    return server;
  }

  /** Applies changed origins, trusted proxies and certificates to new connections. */
  renew(): void {
    const { host, port, scheme } = this.place;
    this.origins = new Origins(ownHosts(host, port), this.settings.web[this.text]?.origins ?? []);
    this.proxies = new TrustedProxies(this.settings.web[this.text]?.trustedProxies);
    if (scheme === 'ws' || this.server === undefined || !('setSecureContext' in this.server)) return;
    const { certificate, key } = certificateOf(this.settings, this.text);
    this.server.setSecureContext({ cert: certificate, key });
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const { origin } = request.headers;
    const path = request.url?.replace(/\?.*/s, '');
    const options = this.settings.web[this.text];
    const client = this.proxies.clientOf(request);
    if (this.origins?.allows(origin) !== true) {
      options?.onRefusedOrigin?.(origin ?? '', client);
      this.acceptor?.refused(`the origin ${origin} is not allowed`);
      refuseUpgrade(socket, '403 Forbidden', 'this origin is not allowed');
    } else if (options?.direct === true && !this.proxies.isLocal(request)) {
      this.acceptor?.refused('the request came through a proxy, but authentication is not configured');
      refuseUpgrade(
        socket,
        '403 Forbidden',
        'connections through a proxy require "access" or "tokens" in the dispatcher configuration',
      );
    } else if (path !== this.path) {
      this.acceptor?.refused(`unknown path ${path}`);
      refuseUpgrade(socket, '404 Not Found', `the WebSocket path is ${this.path}`);
    } else this.acceptor?.upgrade(request, socket, head, client);
  }

  protected async end(): Promise<void> {
    const { server } = this;
    if (server === undefined) return;
    const gone = new Promise<void>((resolve) => server.close(() => resolve()));
    server.closeAllConnections();
    this.acceptor?.close();
    await gone;
  }
}
