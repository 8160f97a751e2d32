import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { MemoryAccount } from '../../memory/accounts.js';
import { abort, PacedWriter, SLICE_BYTES } from '../paced-writer.js';
import type { HttpLimits } from '../responses.js';
import type { FlushQueue } from './flush-queue.js';
import type { SendQueues } from './send-queues.js';

/** The objects that the sockets of all streams share. */
export interface SocketServices {
  /**
   * A write costs far more than an event. Events that arrive while a client waits in this queue share one write, so the
   * batches grow with the load.
   */
  readonly writes: FlushQueue;
  readonly sendQueues: SendQueues;
  readonly limits: HttpLimits;
  /** The account for the events that wait for slow clients. */
  readonly memory: MemoryAccount;
}

/** Events as text, as a chunk from `chunkOf`, or as a function that encodes them when the client's turn has come. */
type Part = string | Buffer | (() => string);

const NO_MARKS: readonly (() => void)[] = [];

const framed = (text: string): string => `${Buffer.byteLength(text).toString(16)}\r\n${text}\r\n`;

/** Encodes a text, which must not be empty, as one chunk of the chunked transfer coding. */
export const chunkOf = (text: string): Buffer => Buffer.from(framed(text));

/**
 * The body of a streaming response. It writes chunks directly to the socket, so that all clients can share the same bytes,
 * whereas `response.write` would frame each chunk per client. Credit is returned only as the socket drains.
 */
export class EventSocket {
  private readonly socket: Socket;
  /** False for an HTTP/1.0 client, whose response ends with the connection. */
  private readonly isChunked: boolean;
  private parts: Part[] = [];
  private pendingLength = 0;
  /** Size of the session's messages whose events the operating system has not accepted yet, in bytes. */
  private owed = 0;
  /** Bytes charged to the memory budget while the client is behind. */
  private charged = 0;
  /** Exists while the client is behind, and after the last event. */
  private backlog: PacedWriter | undefined = undefined;
  /** The callbacks of `whenReceived` whose events the operating system has not accepted yet. */
  private marks: (() => void)[] | undefined = undefined;

  /** @param response A response whose headers have been written. The first events uncork its socket. */
  constructor(
    private readonly response: ServerResponse,
    private readonly services: SocketServices,
    private readonly session: { consume(bytes: number): void },
  ) {
    this.socket = response.socket!;
    this.isChunked = response.chunkedEncoding;
    response.on('close', () => this.charge(0));
  }

  get unsent(): number {
    return this.pendingLength + (this.backlog?.waitingBytes ?? 0) + this.socket.writableLength;
  }

  /** @param credit Size of the messages that the data encodes, in bytes. */
  write(data: Part, credit = 0): void {
    // An empty chunk would end the response.
    if (data === '') return;
    const { parts } = this;
    if (typeof data === 'string' && typeof parts.at(-1) === 'string') parts[parts.length - 1] += data;
    else if (parts.push(data) === 1) this.services.writes.add(this);
    this.pendingLength += typeof data === 'function' ? credit : data.length;
    this.owed += credit;
  }

  /** Calls `done` once the client has received the events so far. */
  whenReceived(done: () => void): void {
    this.marks = [...(this.marks ?? []), done];
    if (this.parts.length === 0 && this.backlog === undefined) this.returnCredit();
  }

  flush(): void {
    const { parts, socket, pendingLength } = this;
    if (parts.length === 0) return;
    this.parts = [];
    this.pendingLength = 0;
    if (!socket.writable) return;
    if (this.backlog !== undefined && this.services.memory.isFrozen) {
      // Under memory pressure, disconnect a client that is still behind when its next events are due.
      abort(this.response);
    } else if (this.backlog !== undefined || pendingLength > SLICE_BYTES) this.writePaced(parts);
    else {
      this.writeDirectly(parts);
      if (socket.writableNeedDrain && socket.writableLength > 0) this.writePaced([]);
      else this.returnCredit();
    }
  }

  private writeDirectly(parts: readonly Part[]): void {
    const { socket } = this;
    if (parts.length > 1 && socket.writableCorked === 0) socket.cork();
    for (const part of parts) socket.write(this.encoded(part));
    socket.uncork();
  }

  private writePaced(parts: readonly Part[]): void {
    this.paced().write(parts.map((part) => bytesOf(this.encoded(part))));
    if (this.backlog !== undefined) this.charge(this.unsent);
  }

  private paced(): PacedWriter {
    this.socket.uncork();
    this.backlog ??= new PacedWriter(this.response, this.socket, this.services.limits.takeMs, () => {
      this.backlog = undefined;
      this.charge(0);
      if (this.parts.length === 0) this.returnCredit();
    });
    return this.backlog;
  }

  private encoded(part: Part): string | Buffer {
    if (typeof part === 'object') return this.isChunked ? part : part.subarray(part.indexOf('\n') + 1, -2);
    const text = typeof part === 'function' ? part() : part;
    return this.isChunked ? framed(text) : text;
  }

  private returnCredit(): void {
    this.session.consume(this.owed);
    this.owed = 0;
    for (const done of this.marks ?? NO_MARKS) this.services.sendQueues.whenReceived(this.socket, done);
    this.marks = undefined;
  }

  private charge(bytes: number): void {
    if (bytes !== this.charged) this.services.memory.add(bytes - this.charged);
    this.charged = bytes;
  }

  /** Writes the pending events and ends the response. */
  end(): void {
    this.flush();
    if (!this.response.destroyed) this.paced().end();
  }
}

const bytesOf = (data: string | Buffer): Buffer => (typeof data === 'string' ? Buffer.from(data) : data);
