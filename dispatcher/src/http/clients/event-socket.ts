import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { MemoryAccount } from '../../memory/budget.js';
import type { HttpLimits } from '../responses.js';
import type { FlushQueue } from './flush-queue.js';

/** The objects that the sockets of all streams share. */
export interface SocketServices {
  /**
   * A write costs far more than an event. Events that arrive while a client waits in this queue share one write, so the
   * batches grow with the load.
   */
  readonly writes: FlushQueue;
  readonly limits: HttpLimits;
  /** The account for the events that wait for slow clients. */
  readonly memory: MemoryAccount;
}

/** Encoded events, or a function that encodes them when the client's turn has come. */
type Part = string | Buffer | (() => string);

/**
 * The body of a streaming response. It ends with the connection instead of using chunked encoding, so that the same bytes
 * can be written to the sockets of all clients. Credit is returned only as the socket drains.
 */
export class EventSocket {
  private readonly socket: Socket;
  private parts: Part[] = [];
  private pendingLength = 0;
  /** Size of the session's messages whose events the operating system has not accepted yet, in bytes. */
  private owed = 0;
  /** Bytes charged to the memory budget while the socket is full. */
  private charged = 0;
  /** Runs while the socket is full, and disconnects a client that has stopped reading. */
  private stallTimer: NodeJS.Timeout | undefined = undefined;

  constructor(
    private readonly response: ServerResponse,
    private readonly services: SocketServices,
    private readonly session: { consume(bytes: number): void },
  ) {
    this.socket = response.socket!;
    this.socket.on('drain', () => this.drained());
    response.once('close', () => this.release());
  }

  get unsent(): number {
    return this.pendingLength + this.socket.writableLength;
  }

  /** @param credit Size of the messages that the data encodes, in bytes. */
  write(data: Part, credit = 0): void {
    if (this.parts.push(data) === 1) this.services.writes.add(this);
    this.pendingLength += typeof data === 'function' ? credit : data.length;
    this.owed += credit;
  }

  flush(): void {
    const { parts, socket } = this;
    if (parts.length === 0) return;
    this.parts = [];
    this.pendingLength = 0;
    if (!socket.writable) return;
    if (parts.length === 1) socket.write(encoded(parts[0]!));
    else {
      socket.cork();
      for (const part of parts) socket.write(encoded(part));
      socket.uncork();
    }
    if (socket.writableNeedDrain && socket.writableLength > 0) this.stalled();
    else this.drained();
  }

  private stalled(): void {
    const { memory, limits } = this.services;
    memory.add(this.socket.writableLength - this.charged);
    this.charged = this.socket.writableLength;
    // Under memory pressure, disconnect a client that is still behind when its next events are due.
    if (this.stallTimer !== undefined && memory.isFrozen) this.response.destroy();
    else this.stallTimer ??= setTimeout(() => this.response.destroy(), limits.takeMs).unref();
  }

  private drained(): void {
    if (this.stallTimer !== undefined) this.release();
    if (this.parts.length > 0) return;
    this.session.consume(this.owed);
    this.owed = 0;
  }

  private release(): void {
    clearTimeout(this.stallTimer);
    this.stallTimer = undefined;
    if (this.charged > 0) this.services.memory.add(-this.charged);
    this.charged = 0;
  }

  /** Writes the pending events and closes the connection. */
  end(): void {
    this.flush();
    if (this.response.destroyed) return;
    this.response.end();
    if (this.socket.writableLength > 0) this.stalled();
  }
}

const encoded = (part: Part): string | Buffer => (typeof part === 'function' ? part() : part);
