import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { createServer as createSecureServer, type Server as SecureServer, type TLSSocket } from 'node:tls';
import { type Log, TrunklineError } from '@trunkline/proto';
import { admit, connectionLimit } from '@trunkline/proto/transport';
import type { AmqpDefinition, AmqpTlsDefinition } from '../../table/service.js';

/** How long connections may take to end when the ports close, ms. */
export const CLOSE_MS = 2000;
/** How long a TLS handshake may take, ms. */
const TLS_MS = 10_000;
const keepAliveMs = 60_000;

/** The ports for AMQP. */
export class AmqpPorts {
  /** Where it listens, with real ports: `amqp://HOST:PORT` or `amqps://HOST:PORT`. */
  readonly addresses: string[] = [];
  private readonly servers: Server[] = [];
  private secure: SecureServer | undefined = undefined;
  private maxConnections: number | undefined = undefined;

  /** @param onClient `certificateName` is the name in the certificate that it has shown; empty: none */
  constructor(
    private readonly log: Log,
    private readonly onClient: (socket: Socket, peer: string, certificateName: string) => void,
  ) {}

  /** @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID; nothing listens then */
  async listen({ address, tls, ifTaken }: AmqpDefinition): Promise<void> {
    this.maxConnections = await connectionLimit();
    try {
      await this.bind(address, ifTaken, 'amqp', () => createServer(SOCKET, (socket) => this.accept(socket)));
      if (tls !== undefined) await this.bind(tls.address, ifTaken, 'amqps', () => this.secureServer(tls));
    } catch (error) {
      this.close();
      throw error;
    }
  }

  private secureServer(tls: AmqpTlsDefinition): Server {
    const options = { ...SOCKET, ...secrets(tls), handshakeTimeout: TLS_MS };
    const clients = { requestCert: tls.clientCertificates !== undefined, rejectUnauthorized: false };
    const server = createSecureServer({ ...options, ...clients }, (socket) => this.accept(socket, nameOf(socket)));
    server.on('tlsClientError', (error) => {
      this.log.warn({ error: error.message }, 'TLS handshake of an AMQP client refused');
    });
    this.secure = server;
    return server;
  }

  /** Takes the certificate anew, for later connections. */
  renew({ tls }: AmqpDefinition): void {
    if (tls !== undefined) this.secure?.setSecureContext(secrets(tls));
  }

  private async bind(
    address: string,
    ifTaken: AmqpDefinition['ifTaken'],
    scheme: string,
    create: () => Server,
  ): Promise<void> {
    const [, name, digits] = /^(.*):(\d+)$/.exec(address)!;
    // clients try the addresses of this name in the order of their system
    const [host, ...others] = name === 'localhost' ? ['127.0.0.1', '::1'] : [hostOf(name!)];
    const server = create();
    let port = Number(digits);
    try {
      port = await listenAt(server, host!, port);
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      if (code !== 'EADDRINUSE') throw new TrunklineError('ADDRESS_INVALID', `${scheme}://${address}: ${message}`);
      if (ifTaken === 'fail') {
        throw new TrunklineError('ADDRESS_IN_USE', `something else listens at ${scheme}://${address}`);
      }
      port = await listenAt(server, host!, 0);
    }
    this.opened(server);
    this.addresses.push(`${scheme}://${name === '*' ? '0.0.0.0' : name}:${port}`);
    for (const other of others) {
      const second = create();
      // a machine without IPv6 has one address only
      await listenAt(second, other, port).then(
        () => this.opened(second),
        () => second.close(),
      );
    }
  }

  private opened(server: Server): void {
    this.servers.push(server);
    server.on('error', (error) => this.log.warn({ error: error.message }, 'the AMQP port failed'));
  }

  private accept(socket: Socket, certificateName = ''): void {
    if (!admit(socket, this.maxConnections)) {
      this.log.warn({ maxConnections: this.maxConnections }, 'an AMQP client was turned away');
      return;
    }
    this.onClient(socket, `${socket.remoteAddress ?? ''}:${socket.remotePort ?? ''}`, certificateName);
  }

  close(): void {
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

/** The common name in the certificate of a client, if it is one that is trusted. */
function nameOf(socket: TLSSocket): string {
  if (!socket.authorized) return '';
  const name = socket.getPeerCertificate().subject?.CN;
  return typeof name === 'string' ? name : '';
}
