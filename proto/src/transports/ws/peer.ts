import { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { concealBuffers } from '../../secrets.js';
import { guarded, receiverFailed } from '../guarded.js';
import type { Settings } from '../settings.js';
import type { SocketStep } from '../step.js';
import { withTlsReasons } from '../tls-errors.js';
import { UNREAD, UnreadLimit } from '../unread-limit.js';
import { PART_BYTES, sendInParts } from './parts.js';

/**
 * Batches up to this many bytes are copied out of the 64 KiB read buffer, so that keeping a small batch does not keep
 * the whole buffer in memory.
 */
const MAX_COPIED = 16 * 1024;
/** Maximum size of a batch that is copied behind its frame header. Its frame fits in Node.js's buffer pool. */
const MAX_FRAMED = 4000;
/** Room for the frame headers and control frames that arrive with a batch, in bytes. */
const FRAMING = 64 * 1024;
/** Estimated memory that opening or closing a connection leaves for the garbage collector, in bytes. */
const GARBAGE_PER_CONNECTION = 64 * 1024;

/** WebSocket close codes (RFC 6455 §7.4.1). */
const CloseCode = { done: 1000, leaving: 1001, unsupported: 1003 } as const;

/** Callbacks for the events of a `WsPeer`. */
export interface WsPeerOwner {
  onMessage(batch: Uint8Array): void;
  /**
   * Called once, as the last callback, when the connection closes, unless `end` or `abandon` closed it. `fault`
   * describes the error, if any.
   */
  onGone(fault: string | undefined): void;
}

/** One open WebSocket connection, incoming or outgoing. */
export class WsPeer {
  static {
    concealBuffers(WsPeer, 'WsPeer');
  }

  /** Whether the connection has stopped processing input. */
  done = false;
  /** Whether this is the server's side, whose frames are not masked. */
  isAccepted = false;
  usesParts = false;
  /** A limit below the server's `maxPayload`, which the `ws` library cannot change for one connection. */
  maxBatch = Number.POSITIVE_INFINITY;
  /** The bytes that have arrived since the chunk in which the last message ended, or -1 during that chunk. */
  private unfinished = 0;
  private closed = false;
  private notified = false;
  private fault: string | undefined = undefined;
  /** Whether reading has used up its time slice. If so, received batches wait for the next event-loop iteration. */
  private overdue = false;
  private waiting: Uint8Array[] = [];
  /** Time of the last received data, in milliseconds. */
  private receivedAt = Number.NEGATIVE_INFINITY;
  private readonly limit: UnreadLimit;

  /** @param wire The network stream underneath `socket`. */
  constructor(
    private readonly socket: WebSocket,
    private readonly wire: Duplex,
    private readonly owner: WsPeerOwner,
    private readonly step: SocketStep,
    private readonly settings: Settings,
  ) {
    this.limit = new UnreadLimit(settings);
    wire.on('data', ({ length }: Buffer) => {
      this.receivedAt = performance.now();
      this.unfinished = this.unfinished < 0 ? 0 : this.unfinished + length;
      if (this.unfinished <= this.maxBatch + FRAMING) return;
      this.fault ??= `a message exceeds the limit of ${this.maxBatch} bytes`;
      // A closing handshake would go on buffering the message.
      this.socket.terminate();
    });
    socket.on('message', (data, isBinary) => {
      this.unfinished = -1;
      if (!isBinary) this.refuse('received a text frame, but batches must be binary frames', CloseCode.unsupported);
      else this.receive(batchOf(data as Buffer));
    });
    socket.on('error', (error) => {
      this.fault ??= withTlsReasons(error.message);
    });
    socket.on('close', () => {
      this.closed = true;
      // If received batches are still waiting, report the closed connection only after they have been processed.
      if (!this.overdue || this.done) this.gone();
      settings.received(GARBAGE_PER_CONNECTION);
    });
    settings.received(GARBAGE_PER_CONNECTION);
  }

  /** Sends a batch, or drops it if the connection is closed. */
  send(batch: Uint8Array): void {
    if (this.done || this.socket.readyState !== this.socket.OPEN) {
      this.settings.counters.droppedSends++;
      return;
    }
    if (this.limit.exceeded(this.socket.bufferedAmount)) {
      this.fault ??= UNREAD;
      this.socket.terminate();
    } else if (this.isAccepted && batch.length <= MAX_FRAMED) {
      this.wire.write(frameOf(batch));
    } else if (this.usesParts && batch.length > PART_BYTES) {
      this.wire.cork();
      sendInParts(batch, this.socket);
      this.wire.uncork();
    } else this.socket.send(batch);
  }

  /** Returns the milliseconds since any data arrived, including part of a batch. */
  partSilence(): number {
    return performance.now() - this.receivedAt;
  }

  /** Destroys the connection and discards unsent data, without calling `onGone`. */
  abandon(): void {
    this.notified = true;
    this.done = true;
    this.socket.terminate();
  }

  /**
   * Closes the connection after sending buffered data, without calling `onGone`.
   * @param lingerMs Timeout for closing. Default: the close timeout of the `ws` library.
   */
  end(lingerMs?: number): void {
    this.notified = true;
    this.finish(lingerMs === undefined ? CloseCode.done : CloseCode.leaving);
    if (lingerMs !== undefined) this.limitClose(lingerMs);
  }

  /** Closes the connection because of a protocol violation or timeout. */
  refuse(reason: string, code: number = CloseCode.done): void {
    this.fault ??= reason;
    this.finish(code, reason);
    this.limitClose(this.settings.lingerMs);
  }

  private limitClose(lingerMs: number): void {
    const { socket } = this;
    if (socket.readyState === socket.CLOSED) return;
    const limit = setTimeout(() => socket.terminate(), lingerMs).unref();
    socket.once('close', () => clearTimeout(limit));
  }

  private finish(code: number, reason?: string): void {
    this.done = true;
    this.waiting = [];
    this.socket.close(code, reason);
    this.socket.resume();
  }

  private receive(batch: Uint8Array): void {
    if (this.done) return;
    if (this.overdue) this.waiting.push(batch);
    else this.dispatch(batch);
  }

  private dispatch(batch: Uint8Array): void {
    const { step } = this;
    step.begin();
    try {
      this.owner.onMessage(batch);
    } catch (error) {
      receiverFailed(this.settings, error);
    }
    step.took(batch.length);
    if (step.overdue && !this.done) this.pause();
  }

  /** Pauses reading so that timers and other connections can run. */
  private pause(): void {
    this.overdue = true;
    this.socket.pause();
    this.step.later(() => {
      this.overdue = false;
      const rest = this.waiting;
      this.waiting = [];
      for (const batch of rest) this.receive(batch);
      if (this.overdue && !this.done) return;
      if (this.closed) this.gone();
      else this.socket.resume();
    });
  }

  private gone(): void {
    this.done = true;
    if (this.notified) return;
    this.notified = true;
    guarded(this.settings, () => this.owner.onGone(this.fault));
  }
}

/**
 * Returns an unmasked binary frame (RFC 6455 §5.2). The `ws` library would write the header and the batch as two
 * buffers, which is slower than copying a small batch.
 */
function frameOf(batch: Uint8Array): Buffer {
  const { length } = batch;
  const isShort = length < 126;
  const frame = Buffer.allocUnsafe((isShort ? 2 : 4) + length);
  frame[0] = 0x82;
  frame[1] = isShort ? length : 126;
  if (!isShort) frame.writeUInt16BE(length, 2);
  frame.set(batch, frame.length - length);
  return frame;
}

/** Converts a Buffer to a plain Uint8Array, copying a small batch that would otherwise pin a much larger buffer. */
function batchOf(data: Buffer): Uint8Array {
  const { buffer, byteOffset, length } = data;
  const view = new Uint8Array(buffer, byteOffset, length);
  return length <= MAX_COPIED && buffer.byteLength > 2 * length ? view.slice() : view;
}
