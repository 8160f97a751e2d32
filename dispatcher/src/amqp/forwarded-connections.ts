import { Timer } from '@trunkline/proto/internal';
import type { Tunnel } from '../cluster/rpc/tunnel.js';
import { hex } from '../core/hex.js';
import type { Queues } from '../queues/index.js';
import { AmqpDrain } from './broker/drain.js';
import { AmqpConnection } from './connection/connection.js';
import type { AmqpListener } from './connection/listener.js';
import { CLOSE_MS } from './connection/server-sockets.js';
import { EntryAccess } from './entry-access.js';
import type { ClientOrigin } from './gateway.js';
import { TunnelSocket } from './tunnel-socket.js';

/** Interval for checking whether the clients of a stopping node have settled their messages, in ms. */
const POLL_MS = 10;
/** Covers the tunnels that a stopping node opened before it saw its last one end, in ms. It opens none afterwards. */
const REFUSE_MS = 1000;

/** The AMQP connections that other cluster nodes forward to the local broker. */
export class ForwardedConnections {
  private readonly connections = new Map<AmqpConnection, { readonly node: string; readonly tunnel: Tunnel }>();
  private readonly stoppingNodes = new Map<string, AmqpDrain>();
  /** The nodes whose clients have been told to leave. Their new tunnels are refused. */
  private readonly closedNodes = new Map<string, { readonly since: number; until: number }>();
  private readonly timer = new Timer({ onTimer: () => this.closeFinished() });

  constructor(
    private readonly listener: AmqpListener,
    private readonly queues: Queues,
  ) {}

  accept(tunnel: Tunnel, about: string): void {
    const node = hex(tunnel.instance);
    if (!this.listener.isOpen || this.closedNodes.has(node)) {
      tunnel.close();
      return;
    }
    const { peer, certificateName, socket: local } = JSON.parse(about) as ClientOrigin;
    const socket = Object.assign(new TunnelSocket(tunnel), local, { entry: new EntryAccess(tunnel) });
    const connection = this.listener.accept(socket, peer, certificateName);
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
    const drain = this.stoppingNodes.getOrInsertComputed(node, () => new AmqpDrain(this.queues, 'node'));
    connection.drain(drain);
    if (!this.timer.active) this.queues.timers.start(this.timer, POLL_MS);
  }

  /** Closes the connections of a node together, because a job may publish on another connection than it came from. */
  private closeFinished(): void {
    const now = this.queues.clock.now();
    this.expireClosed(now);
    for (const [stopping, drain] of this.stoppingNodes) {
      drain.windDown();
      const connections = [...this.connections].filter(([, { node }]) => node === stopping);
      if (connections.some(([{ hasUnacknowledged }]) => hasUnacknowledged)) continue;
      this.stoppingNodes.delete(stopping);
      this.closedNodes.set(stopping, { since: now, until: now + REFUSE_MS });
      drain.close();
      AmqpConnection.shutDownAll(connections.map(([connection]) => connection));
    }
    if (this.stoppingNodes.size + this.closedNodes.size > 0) this.queues.timers.start(this.timer, POLL_MS);
  }

  /** Drops the clients that do not answer the close, because their node would take them for running jobs. */
  private expireClosed(now: number): void {
    for (const [connection, { node }] of this.connections) {
      const closed = this.closedNodes.get(node);
      if (closed === undefined) continue;
      closed.until = now + REFUSE_MS;
      if (now >= closed.since + CLOSE_MS) connection.destroy();
    }
    for (const [node, { until }] of this.closedNodes) if (now >= until) this.closedNodes.delete(node);
  }

  close(): void {
    for (const drain of this.stoppingNodes.values()) drain.close();
    this.queues.timers.stop(this.timer);
  }
}
