import { collectYoung } from '@trunkline/proto/transport';
import type { AmqpDefinition } from '../../table/configuration.js';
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
  private empty: () => void = () => {};

  private constructor(private readonly settings: AmqpSettings) {
    this.slices = new ReadSlices(settings.context);
    this.ports = new AmqpPorts(settings.log, (socket, peer, name) => this.accept(socket, peer, name));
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

  accept(socket: ClientSocket, peer: string, certificateName: string): AmqpConnection {
    const over = (closed: AmqpConnection) => {
      this.connections.delete(closed);
      if (this.connections.size === 0) this.empty();
    };
    const connection = new AmqpConnection(socket, peer, this.settings, certificateName, over, this.slices);
    socket.on('data', ({ length }) => collectYoung(length));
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
  async close(): Promise<void> {
    this.ports.close();
    if (this.connections.size === 0) return;
    const gone = new Promise<void>((resolve) => {
      this.empty = resolve;
    });
    AmqpConnection.shutDownAll([...this.connections]);
    const limit = setTimeout(() => {
      for (const connection of this.connections) connection.destroy();
    }, CLOSE_MS);
    await gone;
    clearTimeout(limit);
  }
}
