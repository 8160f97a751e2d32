import { Timer, type Timers } from '@trunkline/proto';
import type { Tunnel } from '../cluster/rpc/tunnels.js';
import { hex } from '../core/hex.js';
import type { AmqpConnection } from './connection/connection.js';
import type { AmqpListener } from './connection/listener.js';
import { EntryAccess } from './entry-access.js';
import type { ClientOrigin } from './gateway.js';
import { TunnelSocket } from './tunnel-socket.js';

/** Interval for checking whether the clients of a stopping node have settled their messages, in ms. */
const POLL_MS = 10;

/** The AMQP connections that other cluster nodes forward to the local broker. */
export class ForwardedConnections {
  private readonly connections = new Map<AmqpConnection, { readonly node: string; readonly tunnel: Tunnel }>();
  private readonly stoppingNodes = new Set<string>();
  private readonly timer = new Timer({ onTimer: () => this.closeFinished() });

  constructor(
    private readonly listener: AmqpListener,
    private readonly timers: Timers,
  ) {}

  accept(tunnel: Tunnel, about: string): void {
    const { peer, certificateName, checksAccess, socket: local } = JSON.parse(about) as ClientOrigin;
    const socket = Object.assign(new TunnelSocket(tunnel), local, checksAccess && { entry: new EntryAccess(tunnel) });
    const connection = this.listener.accept(socket, peer, certificateName);
    const node = hex(tunnel.instance);
    this.connections.set(connection, { node, tunnel });
    socket.once('close', () => this.connections.delete(connection));
    socket.on('stop', (drains: boolean) => (drains ? this.drain(connection, node) : connection.shutDown()));
    // The messages that a draining connection leaves behind count no failed attempt.
    socket.on('interrupted', () => connection.drain());
    socket.on('buffered', () => connection.inputBuffered());
  }

  /** Tells the forwarding nodes that this node is shutting down. */
  announceShutdown(): void {
    for (const { tunnel } of this.connections.values()) tunnel.stop(true);
  }

  private drain(connection: AmqpConnection, node: string): void {
    connection.drain();
    this.stoppingNodes.add(node);
    if (!this.timer.active) this.timers.start(this.timer, POLL_MS);
  }

  /** Closes the connections of a node together, because a job may publish on another connection than it came from. */
  private closeFinished(): void {
    for (const stopping of this.stoppingNodes) {
      const connections = [...this.connections].filter(([, { node }]) => node === stopping);
      if (connections.some(([{ hasUnacknowledged }]) => hasUnacknowledged)) continue;
      this.stoppingNodes.delete(stopping);
      for (const [connection] of connections) connection.shutDown();
    }
    if (this.stoppingNodes.size > 0) this.timers.start(this.timer, POLL_MS);
  }

  close(): void {
    this.timers.stop(this.timer);
  }
}
