import type { Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { Throttle } from '../access/throttle.js';
import type { NodeServices } from '../cluster/node-services.js';
import type { RemoteApi } from '../http/management-api.js';
import { HANDSHAKE_MS } from './connection/connection.js';
import type { AmqpListener } from './connection/listener.js';
import { AmqpPorts, CLOSE_MS } from './connection/server-sockets.js';
import { EntryLogin } from './entry-access.js';
import { forwardingManagementApi } from './management/forwarding.js';
import type { ManagementContext } from './management/operation.js';
import { TunnelSocket } from './tunnel-socket.js';

/**
 * Details of an AMQP client, sent along when a node forwards the client's connection to the node that hosts the broker.
 */
export interface ClientOrigin {
  readonly peer: string;
  readonly certificateName: string;
  readonly socket: Pick<Socket, 'localAddress' | 'localPort'> & { readonly encrypted?: true };
}

/** Minimum interval between log messages about rejected clients, in milliseconds. */
const LOG_INTERVAL_MS = 10_000;

/**
 * The AMQP listener of a cluster node that does not host the broker. Tunnels each connection to the node that does (the
 * home node), and disconnects clients if that node is lost.
 */
export class AmqpGateway {
  readonly management: RemoteApi;
  private readonly ports: AmqpPorts;
  private readonly clients = new Map<Socket, TunnelSocket | undefined>();
  private readonly rejections: Throttle;
  /** The clients whose broker has announced its shutdown. */
  private readonly atStoppingHome = new WeakSet<Socket>();
  private phase: 'open' | 'draining' | 'closed' = 'open';

  /**
   * @param home Returns the name of the node that hosts the broker.
   * @param local Returns the local broker's listener while this node itself is the home of replicated queues.
   */
  constructor(
    private readonly subject: ManagementContext,
    private readonly nodes: NodeServices,
    private readonly home: () => string,
    private readonly local: () => AmqpListener | undefined = () => undefined,
  ) {
    this.rejections = new Throttle(subject.core.context.clock, LOG_INTERVAL_MS);
    this.management = forwardingManagementApi(subject, nodes.calls, home);
    this.ports = new AmqpPorts(subject.core.log, (socket, peer, name) => this.accept(socket, peer, name));
  }

  /** @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
  async listen(): Promise<void> {
    const { configuration, core } = this.subject;
    await this.ports.listen(configuration.amqp!);
    core.log.info({ amqp: this.addresses, home: this.home() }, 'AMQP port open');
  }

  get addresses(): readonly string[] {
    return this.ports.addresses;
  }

  private accept(socket: Socket, peer: string, certificateName: string): void {
    const { localAddress = '', localPort = 0 } = socket;
    const local = { localAddress, localPort, ...('encrypted' in socket && { encrypted: true as const }) };
    this.clients.set(socket, undefined);
    socket.on('error', () => socket.destroy());
    socket.once('close', () => this.clients.delete(socket));
    socket.setTimeout(HANDSHAKE_MS, () => socket.destroy());
    // Forward the connection only once the client sends data, so that TCP health checks never reach the broker's node.
    socket.once('data', (first) => {
      socket.setTimeout(0).pause().unshift(first);
      const listener = this.local();
      if (!(listener?.isOpen ?? this.mayForward)) socket.destroy();
      else if (listener === undefined) this.forward(socket, { peer, certificateName, socket: local });
      else {
        this.clients.delete(socket);
        listener.accept(socket, peer, certificateName);
        socket.resume();
      }
    });
  }

  /** A stopping node forwards new connections only while it has others, whose jobs may need them. */
  private get mayForward(): boolean {
    return this.phase === 'open' || (this.phase === 'draining' && this.isForwarding);
  }

  private forward(socket: Socket, origin: ClientOrigin): void {
    const cancel = this.nodes.tunnels.open(this.home(), JSON.stringify(origin), (tunnel) => {
      socket.off('close', cancel);
      if (tunnel === undefined) {
        this.reject(socket);
        return;
      }
      if (!this.mayForward) {
        tunnel.close();
        socket.destroy();
        return;
      }
      const login = new EntryLogin(tunnel, this.subject.authenticator);
      socket.once('close', () => login.close());
      const home = new TunnelSocket(tunnel);
      this.clients.set(socket, home);
      if (this.phase === 'draining') tunnel.stop(true);
      home.once('stop', () => this.atStoppingHome.add(socket));
      // Once the broker's node closes the tunnel, start a timeout, so that a client that has stopped reading cannot
      // keep the socket open.
      home.once('ended', () => socket.setTimeout(HANDSHAKE_MS));
      // The two pipelines add so many `close` listeners that Node.js would warn of a leak.
      socket.setMaxListeners(2 * socket.getMaxListeners());
      pipeline(socket, home, () => {});
      pipeline(home, socket, () => {});
    });
    socket.once('close', cancel);
  }

  private reject(socket: Socket): void {
    const { core } = this.subject;
    socket.destroy();
    // The connection may have belonged to a running job, whose worker would then acknowledge it as failed.
    for (const client of this.clients.keys()) if (this.atStoppingHome.has(client)) client.destroy();
    core.log[this.rejections.allows() ? 'warn' : 'debug'](
      { failure: 'cluster', home: this.home() },
      'rejecting AMQP clients: the home node is unavailable',
    );
  }

  /** Disconnects the clients whose connections lead to a node that no longer hosts the broker. */
  disconnectForwarded(): void {
    for (const [socket, home] of this.clients) if (home !== undefined) socket.destroy();
  }

  /** Applies the TLS certificate of a reloaded configuration. */
  reload(): void {
    this.ports.renew(this.subject.configuration.amqp!);
  }

  /**
   * Asks the broker's node to close the forwarded connections once their consumers have finished. The ports stay open,
   * because a running job may connect in order to publish.
   */
  drain(): void {
    this.phase = 'draining';
    for (const home of this.clients.values()) home?.tunnel.stop(true);
  }

  get isForwarding(): boolean {
    for (const home of this.clients.values()) if (home?.hasEnded === false) return true;
    return false;
  }

  /**
   * Asks the node that hosts the broker to close all forwarded connections gracefully. Connections still open after a
   * timeout are destroyed.
   */
  async close(): Promise<void> {
    this.phase = 'closed';
    this.ports.close();
    const gone = [...this.clients].map(([socket, home]) => {
      if (home === undefined) socket.destroy();
      else home.tunnel.stop(false);
      return new Promise((resolve) => socket.once('close', resolve));
    });
    const limit = setTimeout(() => {
      for (const socket of this.clients.keys()) socket.destroy();
    }, CLOSE_MS);
    await Promise.all(gone);
    clearTimeout(limit);
  }
}
