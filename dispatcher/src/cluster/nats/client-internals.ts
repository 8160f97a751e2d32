// Everything that depends on the internals of nats.js. The version is pinned, and `nats-connection.test.ts` and
// `nats-failures.test.ts` cover each use.

import { addAbortListener } from 'node:events';
import type { Socket } from 'node:net';
import type { ConnectionOptions, NatsConnection as NatsClient } from '@nats-io/transport-node';
import { withTlsReasons } from '@trunkline/proto/internal/connect';

interface Server {
  readonly listen: string;
}

interface Protocol {
  /** The last error that a server has sent. */
  readonly lastError: Error | undefined;
  readonly transport: { readonly socket: Socket | undefined };
  /** Time for which `close` waits for unsent data, in ms. */
  closeTimeout: number;
  /** Tries the servers in turn. Before the first connection, it rejects when each has failed once. */
  dialLoop(): Promise<void>;
  /** Resolves a server's name, and calls `dial` for each address. */
  _doDial(server: Server): Promise<void>;
  dial(server: Server): Promise<void>;
}

type Client = NatsClient & { readonly options: ConnectionOptions; protocol: Protocol };

interface Library {
  readonly NatsConnectionImpl: new (options: ConnectionOptions) => Client;
  readonly ProtocolHandler: new (options: ConnectionOptions, client: Client) => Protocol;
  connect(options: ConnectionOptions): Promise<NatsClient>;
}

type FailureListener = (server: string, reason: string) => void;

/** What nats.js reports if a socket closes without an error, before and after the greeting. */
const SILENT_CLOSE = /^connection closed$|node provided an undefined error$/;
/** A server that has stopped reading must not delay a shutdown by the client's default of two seconds. */
const CLOSE_TIMEOUT_MS = 100;

/**
 * Like `connect` of nats.js, but reports every failed attempt. Its `waitOnFirstConnect` callback sees neither reconnects
 * nor failed DNS lookups. Resolves with undefined if all servers have failed, or once `signal` is aborted. Servers that
 * refuse the credentials still announce each other, and are then tried without end.
 */
export async function connectClient(
  options: ConnectionOptions,
  onFailure: FailureListener,
  signal?: AbortSignal,
): Promise<NatsClient | undefined> {
  const library = (await import('@nats-io/transport-node')) as unknown as Library;
  if (signal?.aborted) return undefined;
  // Only `connect` registers the TCP transport. It then rejects these mutually exclusive options without dialing.
  library.connect({ ...options, port: 1 }).catch(() => {});
  const client = new library.NatsConnectionImpl(options);
  client.protocol = new library.ProtocolHandler(client.options, client);
  client.protocol.closeTimeout = CLOSE_TIMEOUT_MS;
  reportFailures(client.protocol, onFailure);
  const { promise: aborted, resolve } = Promise.withResolvers<undefined>();
  using _listener = signal && addAbortListener(signal, () => resolve(client.close().then(() => undefined)));
  const connected = client.protocol.dialLoop().then(
    () => client,
    () => undefined,
  );
  return await Promise.race([connected, aborted]);
}

function reportFailures(protocol: Protocol, onFailure: FailureListener): void {
  const { dial, _doDial: resolveAndDial } = protocol;
  let hasDialed = false;
  protocol.dial = (server) => {
    hasDialed = true;
    const earlier = protocol.lastError;
    return dial.call(protocol, server).catch((error: Error | undefined) => {
      const refusal = protocol.lastError === earlier ? undefined : protocol.lastError;
      // If a socket closes without an error, nats.js repeats the refusal of an earlier attempt.
      onFailure(server.listen, refusal?.message ?? describeFailure(error === earlier ? undefined : error));
      throw error;
    });
  };
  protocol._doDial = (server) => {
    hasDialed = false;
    return resolveAndDial.call(protocol, server).catch((error: Error) => {
      if (!hasDialed) onFailure(server.listen, error.message);
      throw error;
    });
  };
}

function describeFailure(error: Error | undefined): string {
  if (error === undefined || SILENT_CLOSE.test(error.message))
    return 'the server closed the connection during the handshake';
  return withTlsReasons(error.message).trim();
}

/** Returns the bytes received on the current socket. `client.stats()` counts only the payloads of complete messages. */
export function bytesReceived(client: NatsClient): number {
  return (client as Client).protocol.transport.socket?.bytesRead ?? 0;
}
