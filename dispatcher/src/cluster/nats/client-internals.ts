// Everything that depends on the internals of nats.js. The version is pinned, and `nats-connection.test.ts` and
// `nats-failures.test.ts` cover each use.

import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import type { ConnectionOptions, NatsConnection as NatsClient } from '@nats-io/transport-node';
import { withTlsReasons } from '@trunkline/proto/internal/connect';

interface Server {
  readonly hostname: string;
  readonly port: number;
  readonly listen: string;
}

interface Transport {
  readonly socket: Socket | undefined;
  /** Whether the server's greeting and the TLS handshake have completed. */
  readonly connected: boolean;
  readonly closeError: Error | undefined;
  dial(server: Server): Promise<Socket>;
  close(): Promise<void>;
}

interface Protocol {
  readonly connected: boolean;
  readonly closed: Promise<unknown>;
  /** The last error that a server has sent. */
  readonly lastError: Error | undefined;
  readonly transport: Transport;
  readonly servers: { next(): unknown; getCurrentServer(): unknown; selectServer(): unknown };
  isClosed(): boolean;
  /** Tries the servers in turn. Before the first connection, it rejects when each has failed once. */
  dialLoop(): Promise<void>;
  /** Resolves a server's name, and calls `dial` for each address. */
  _doDial(server: Server): Promise<void>;
  dial(server: Server): Promise<void>;
  /** Creates the transport for one call of `dial`. */
  prepare(): unknown;
  /** Registers a request, which is cancelled when it ends, also after its reply. */
  request(request: { cancel(error?: Error): void }): unknown;
}

type Client = NatsClient & { readonly options: ConnectionOptions; protocol: Protocol };

interface Library {
  readonly NatsConnectionImpl: new (options: ConnectionOptions) => Client;
  readonly ProtocolHandler: new (options: ConnectionOptions, client: Client) => Protocol;
  readonly errors: { readonly RequestError: new (message: string) => Error };
  setTransportFactory(settings: object): void;
}

type FailureListener = (server: string, reason: string) => void;

const CLOSED_EARLY = 'the server closed the connection during the handshake';

/**
 * Like `connect` of nats.js, but reports every failed attempt, including reconnects, and closes its socket. `connect`
 * gives no access to a client that has not connected yet. Resolves with undefined if all servers have failed.
 */
export async function connectClient(
  options: ConnectionOptions,
  onFailure: FailureListener,
): Promise<NatsClient | undefined> {
  const library = (await import('@nats-io/transport-node')) as unknown as Library;
  const { NodeTransport, nodeResolveHost } = await import('@nats-io/transport-node/lib/node_transport.js');
  library.setTransportFactory({ factory: () => new NodeTransport(), dnsResolveFn: nodeResolveHost });
  const client = new library.NatsConnectionImpl(options);
  client.protocol = new library.ProtocolHandler(client.options, client);
  closeFailedSockets(client.protocol);
  reportFailures(client.protocol, onFailure);
  shareCancellations(client.protocol, new library.errors.RequestError('cancelled'));
  return client.protocol.dialLoop().then(
    () => client,
    () => undefined,
  );
}

/** nats.js closes only sockets that have been greeted, and keeps no reference to one that is still connecting. */
function closeFailedSockets(protocol: Protocol): void {
  const { prepare, dial } = protocol;
  let socket: Socket | undefined;
  protocol.prepare = () => {
    const result = prepare.call(protocol);
    protocol.transport.dial = async ({ hostname, port }) => {
      const opening = createConnection({ host: hostname, port, noDelay: true });
      socket = opening;
      await once(opening, 'connect');
      return opening;
    };
    return result;
  };
  protocol.dial = async (server) => {
    if (protocol.isClosed()) throw new Error('the client is closed');
    await dial.call(protocol, server).catch((error: unknown) => {
      socket?.destroy();
      throw error;
    });
  };
  void protocol.closed.then(() => socket?.destroy());
}

/** nats.js creates an error for every request that ends. Its stack trace took 8% of a home's main thread. */
function shareCancellations(protocol: Protocol, cancelled: Error): void {
  const register = protocol.request;
  protocol.request = (request) => {
    const { cancel } = request;
    // For a request with many replies, an error would turn the normal end into a failure.
    if ('deferred' in request) request.cancel = (error = cancelled) => cancel.call(request, error);
    return register.call(protocol, request);
  };
}

function reportFailures(protocol: Protocol, onFailure: FailureListener): void {
  const { dial, _doDial: resolveAndDial } = protocol;
  let reported: unknown;
  protocol.dial = (server) => {
    const earlier = protocol.lastError;
    return dial.call(protocol, server).catch((error: Error | undefined) => {
      const refusal = protocol.lastError === earlier ? undefined : protocol.lastError;
      reported = error;
      onFailure(server.listen, refusal?.message ?? describeFailure(error, protocol.transport));
      throw error;
    });
  };
  protocol._doDial = (server) =>
    resolveAndDial.call(protocol, server).catch((error: Error) => {
      if (error !== reported) onFailure(server.listen, error.message);
      throw error;
    });
}

function describeFailure(error: Error | undefined, { connected, closeError }: Transport): string {
  // If the socket closes after the greeting, as for a rejected client certificate, the attempt runs into its timeout.
  const cause = connected && error?.name === 'TimeoutError' ? closeError : error;
  // nats.js substitutes this text if a socket closes without an error before the greeting.
  if (cause === undefined || cause.message.endsWith('node provided an undefined error')) return CLOSED_EARLY;
  return withTlsReasons(cause.message).trim();
}

/** Returns the bytes received on the current socket. `client.stats()` counts only the payloads of complete messages. */
export function bytesReceived(client: NatsClient): number {
  return (client as Client).protocol.transport.socket?.bytesRead ?? 0;
}

/**
 * Destroys a client's socket with any unsent data, after which the client connects to the next server.
 *
 * `client.reconnect()` first waits for the socket to drain, which takes a quarter of an hour if the server is dead and
 * the send buffer is full. nats.js 3.5 does not wait, but requires Node.js 22. A new client would forget the servers
 * that this one has discovered.
 */
export async function leaveServer(client: NatsClient): Promise<void> {
  const { connected, transport, servers } = (client as Client).protocol;
  if (!connected) return;
  // A client's first reconnect would otherwise begin with the same server, and wait for the connect timeout.
  if (servers.next() === servers.getCurrentServer()) servers.selectServer();
  await transport.close();
}
