import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { createServer as createSecureServer, type Server as SecureServer, type TLSSocket } from 'node:tls';
import { type Log, TrunklineError } from '@trunkline/proto';
import { withTlsReasons } from '@trunkline/proto/internal/connect';
import {
  acceptSlices,
  admit,
  connectionLimit,
  queueHandshakes,
  RateLimitedWarnings,
} from '@trunkline/proto/internal/node';
import type { AmqpDefinition, AmqpTlsDefinition } from '../../routing/configuration.js';

/** Time that AMQP connections are given to close during shutdown, in milliseconds. */
export const CLOSE_MS = 2000;
/** TLS handshake timeout, in milliseconds. */
const TLS_MS = 10_000;
const keepAliveMs = 60_000;

/** The TCP and TLS server sockets for AMQP. */
export class AmqpPorts {
  /** Listen addresses with the actual port numbers, as `amqp://HOST:PORT` or `amqps://HOST:PORT`. */
  readonly addresses: string[] = [];
  private readonly servers: Server[] = [];
  private readonly secure: SecureServer[] = [];
  private readonly warnings: RateLimitedWarnings;
  private maxConnections: number | undefined = undefined;

  /**
   * @param onClient Called for each new client. `certificateName` is the common name of a verified client certificate,
   * or an empty string.
   */
  constructor(
    private readonly log: Log,
    private readonly onClient: (socket: Socket, peer: string, certificateName: string) => void,
  ) {
    this.warnings = new RateLimitedWarnings(log);
  }

  /** @throws TrunklineError ADDRESS_IN_USE or ADDRESS_INVALID. No port stays open after a failure. */
  async listen({ address, tls, ifTaken }: AmqpDefinition): Promise<void> {
    this.maxConnections = await connectionLimit();
    try {
      await this.bind(address, ifTaken, 'amqp', () => this.plainServer());
      if (tls !== undefined) await this.bind(tls.address, ifTaken, 'amqps', () => this.secureServer(tls));
    } catch (error) {
      this.close();
      throw error;
    }
  }

  private plainServer(): Server {
    return createServer(SOCKET, (socket) => {
      if (this.admit(socket)) this.accept(socket);
    });
  }

  private secureServer(tls: AmqpTlsDefinition): Server {
    const options = { ...SOCKET, ...secrets(tls), handshakeTimeout: TLS_MS };
    const clients = { requestCert: tls.clientCertificates !== undefined, rejectUnauthorized: false };
    const server = createSecureServer({ ...options, ...clients }, (socket) => this.accept(socket, nameOf(socket)));
    queueHandshakes(server, this.maxConnections, this.warnings);
    // Count the connection before the handshake, because the connection already uses a file descriptor.
    server.on('connection', (socket: Socket) => this.admit(socket));
    server.on('tlsClientError', (error) => {
      this.warnings.warn('TLS handshake with an AMQP client failed', {
        failure: 'connection',
        error: withTlsReasons(error.message),
      });
    });
    this.secure.push(server);
    return server;
  }

  /** Replaces the TLS certificate for future connections. */
  renew({ tls }: AmqpDefinition): void {
    if (tls !== undefined) for (const server of this.secure) server.setSecureContext(secrets(tls));
  }

  private async bind(
    address: string,
    ifTaken: AmqpDefinition['ifTaken'],
    scheme: string,
    create: () => Server,
  ): Promise<void> {
    const [, name, digits] = /^(.*):(\d+)$/.exec(address)!;
    // Listen on both loopback addresses, because clients may resolve localhost to either.
    const [host, ...others] = name === 'localhost' ? ['127.0.0.1', '::1'] : [hostOf(name!)];
    const server = create();
    let port = Number(digits);
    try {
      port = await listenAt(server, host!, port);
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      if (code !== 'EADDRINUSE') throw new TrunklineError('ADDRESS_INVALID', `${scheme}://${address}: ${message}`);
      if (ifTaken === 'fail') {
        throw new TrunklineError('ADDRESS_IN_USE', `${scheme}://${address} is already in use`);
      }
      port = await listenAt(server, host!, 0);
    }
    this.opened(server);
    this.addresses.push(`${scheme}://${name === '*' ? '0.0.0.0' : name}:${port}`);
    for (const other of others) {
      const second = create();
      // Ignore a failure to listen on `::1`, because the machine may not have IPv6.
      await listenAt(second, other, port).then(
        () => this.opened(second),
        () => second.close(),
      );
    }
  }

  private opened(server: Server): void {
    this.servers.push(server);
    server.on('connection', acceptSlices.accepted);
    server.on('error', (error) => this.log.warn({ failure: 'internal', error: error.message }, 'AMQP listener failed'));
  }

  private admit(socket: Socket): boolean {
    const { maxConnections } = this;
    if (admit(socket, maxConnections)) return true;
    this.warnings.warn('AMQP client rejected: connection limit reached', { failure: 'limit', maxConnections });
    return false;
  }

  private accept(socket: Socket, certificateName = ''): void {
    this.onClient(socket, `${socket.remoteAddress ?? ''}:${socket.remotePort ?? ''}`, certificateName);
  }

  close(): void {
    this.warnings.close();
    for (const server of this.servers) server.close();
  }
}

const SOCKET = { noDelay: true, keepAlive: true, keepAliveInitialDelay: keepAliveMs };

const hostOf = (name: string): string => (name === '*' ? '0.0.0.0' : name.replace(/^\[|\]$/g, ''));

async function listenAt(server: Server, host: string, port: number): Promise<number> {
  server.listen({ host, port, exclusive: true });
  await once(server, 'listening');
  const bound = server.address();
  return typeof bound === 'object' && bound !== null ? bound.port : port;
}

function secrets({ certificate, key, clientCertificates }: AmqpTlsDefinition) {
  return { cert: certificate, key, ...(clientCertificates === undefined ? {} : { ca: clientCertificates }) };
}

/** Returns the common name of a verified client certificate, or an empty string if there is none. */
function nameOf(socket: TLSSocket): string {
  if (!socket.authorized) return '';
  const name = socket.getPeerCertificate().subject?.CN;
  return typeof name === 'string' ? name : '';
}
