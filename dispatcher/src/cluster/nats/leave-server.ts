import type { NatsConnection as NatsClient } from '@nats-io/transport-node';

/** The internals of nats.js that `leaveServer` needs. The version is pinned, and `nats-connection.test.ts` covers them. */
interface ClientInternals {
  readonly protocol: {
    readonly connected: boolean;
    readonly transport: { close(): Promise<void> };
    readonly servers: { next(): unknown; getCurrentServer(): unknown; selectServer(): unknown };
  };
}

/**
 * Destroys a client's socket with any unsent data, after which the client connects to the next server.
 *
 * `client.reconnect()` first waits for the socket to drain, which takes a quarter of an hour if the server is dead and
 * the send buffer is full. nats.js 3.5 does not wait, but requires Node.js 22. A new client would forget the servers
 * that this one has discovered.
 */
export async function leaveServer(client: NatsClient): Promise<void> {
  const { connected, transport, servers } = (client as NatsClient & ClientInternals).protocol;
  if (!connected) return;
  // A client's first reconnect would otherwise begin with the same server, and wait for the connect timeout.
  if (servers.next() === servers.getCurrentServer()) servers.selectServer();
  await transport.close();
}
