import { collectYoung } from '@trunkline/proto/internal/node';
import type { AmqpDefinition } from '../../routing/configuration.js';
import type { AmqpDrain } from '../broker/drain.js';
import { AmqpConnection } from './connection.js';
import type { AmqpSettings, ClientSocket } from './connection-settings.js';
import { ReadSlices } from './read-slices.js';
import { AmqpPorts, CLOSE_MS } from './server-sockets.js';

/** Accepts and tracks the connections of AMQP clients. */
export class AmqpListener {
  readonly connections = new Set<AmqpConnection>();
  readonly ports: AmqpPorts;
  private readonly slices: ReadSlices;
  private currentDrain: AmqpDrain | undefined = undefined;
  private closing: Promise<void> | undefined = undefined;
  /** The connections that have sent nothing since `close`. */
  private readonly silent = new Set<AmqpConnection>();
  private empty: () => void = () => {};

  private constructor(private readonly settings: AmqpSettings) {
    this.slices = new ReadSlices(settings.context);
    this.ports = new AmqpPorts(settings.log, (socket, peer, name) => {
      // A TLS handshake can end after the ports have closed.
      if (this.isOpen) this.accept(socket, peer, name);
      else socket.destroy();
    });
  }

  /**
   * @param definition The ports to open. Without it, connections arrive only through `accept`.
   * @throws TrunklineError ADDRESS_IN_USE or ADDRESS_INVALID. No port stays open after a failure.
   */
  static async listen(definition: AmqpDefinition | undefined, settings: AmqpSettings): Promise<AmqpListener> {
    const listener = new AmqpListener(settings);
    try {
      if (definition !== undefined) await listener.ports.listen(definition);
      return listener;
    } catch (error) {
      await listener.close();
      throw error;
    }
  }

  get addresses(): readonly string[] {
    return this.ports.addresses;
  }

  /** Number of connections that are not paused by backpressure. */
  get reading(): number {
    return [...this.connections].filter((connection) => !connection.paused).length;
  }

  /** False once `close` has begun. Callers of `accept` must then refuse the client, or it would be disconnected twice. */
  get isOpen(): boolean {
    return this.closing === undefined;
  }

  accept(socket: ClientSocket, peer: string, certificateName: string): AmqpConnection {
    const over = (closed: AmqpConnection) => {
      this.connections.delete(closed);
      this.silent.delete(closed);
      if (this.connections.size === 0) this.empty();
    };
    const connection = new AmqpConnection(socket, peer, this.settings, certificateName, over, this.slices);
    socket.on('data', ({ length }) => {
      this.silent.delete(connection);
      collectYoung(length);
    });
    this.connections.add(connection);
    if (this.currentDrain !== undefined) connection.drain(this.currentDrain);
    return connection;
  }

  /** Drains all connections. The ports stay open, because a running job may connect in order to publish. */
  drain(drain: AmqpDrain): void {
    this.currentDrain = drain;
    for (const connection of this.connections) connection.drain(drain);
  }

  /** Gracefully closes all connections, and destroys any that are still open after `CLOSE_MS`. */
  close(): Promise<void> {
    this.closing ??= this.closeAll();
    return this.closing;
  }

  /** Stops waiting for the clients that have been sent everything, but have not reacted to `close`. */
  dropSilent(): void {
    for (const connection of this.silent) if (connection.output.waiting === 0) connection.destroy();
  }

  private async closeAll(): Promise<void> {
    this.ports.close();
    if (this.connections.size === 0) return;
    const gone = new Promise<void>((resolve) => {
      this.empty = resolve;
    });
    for (const connection of this.connections) this.silent.add(connection);
    AmqpConnection.shutDownAll([...this.connections]);
    const limit = setTimeout(() => {
      for (const connection of this.connections) connection.destroy();
    }, CLOSE_MS);
    await gone;
    clearTimeout(limit);
  }
}
