import { Buffer } from 'node:buffer';
import type { OnReadOpts, Socket } from 'node:net';
import { concealBuffers } from '../../secrets.js';
import { guarded, receiverFailed } from '../guarded.js';
import type { Settings } from '../settings.js';
import type { SocketStep } from '../step.js';
import { MAX_UNREAD, UNREAD, UnreadLimit } from '../unread-limit.js';
import { FrameWriter } from './frame-writer.js';
import { type FrameOwner, FrameReader } from './frames.js';
import {
  GREETING_BYTES,
  greeting,
  greetingFault,
  pongFrame,
  readCommand,
  readyFault,
  readyFrame,
  type SocketType,
  timeToLive,
} from './handshake.js';
import { ReadBuffer } from './read-buffer.js';
import { TimeToLive } from './time-to-live.js';

/** Callbacks for the events of a `ZmtpPeer`. */
export interface PeerOwner {
  /** The handshake is complete, and batches can be sent and received. */
  onReady(peer: ZmtpPeer): void;
  onMessage(peer: ZmtpPeer, batch: Uint8Array): void;
  /** A multipart message arrived and was dropped. */
  onMultipart?(): void;
  /**
   * Called once, as the last callback, when the connection closes. `fault` is the reason if this side aborted the
   * connection.
   */
  onGone(peer: ZmtpPeer, fault: string | undefined): void;
}

/**
 * Length of the first part of the ZMTP greeting (signature and version), in bytes. The connecting side holds back the
 * rest until it has read the listener's greeting. Otherwise a CURVE listener would disconnect before the client learns
 * that encryption is required.
 */
const FIRST_GREETING = 11;
/**
 * Maximum time to wait for the peer's ZMTP greeting before sending the rest of this side's greeting, in milliseconds.
 * Some peers reply only to a complete greeting.
 */
const REST_OF_GREETING_MS = 100;
/**
 * PINGs are not answered while more than this many bytes are unsent, so a peer that does not read cannot grow the
 * buffer.
 */
const MAX_WAITING = 64 * 1024;
/** Estimated memory that a closed connection and its buffers leave for the garbage collector, in bytes. */
const GARBAGE_PER_CONNECTION = 256 * 1024;

/** One ZMTP connection, incoming or outgoing. */
export class ZmtpPeer implements FrameOwner {
  static {
    concealBuffers(ZmtpPeer, 'ZmtpPeer');
  }

  ready = false;
  /** Whether the connection has stopped processing input. */
  done = false;
  /** Whether reading has used up its time slice and is paused until the next event-loop iteration. */
  private overdue = false;
  /**
   * Input deferred to the next time slice. It is not pushed back into the socket, where a connection reset would
   * discard it.
   */
  private postponed: Buffer | undefined = undefined;
  private closed = false;
  private notified = false;
  private fault: string | undefined = undefined;
  private readonly greeting = Buffer.alloc(GREETING_BYTES);
  private greeted = 0;
  /** The part of this side's greeting that has not been sent yet. */
  private rest: Buffer | undefined = undefined;
  private restTimer: NodeJS.Timeout | undefined = undefined;
  private readonly life = new TimeToLive(() => this.refuse('the peer sent nothing within the TTL of its PING'));
  readonly socket: Socket;
  private readonly reader: FrameReader;
  private readonly writer: FrameWriter;
  /** Time at which part of an incomplete frame last arrived, in milliseconds. */
  private partAt = Number.NEGATIVE_INFINITY;
  private readonly limit: UnreadLimit;

  /** @param open Creates the socket, which must read into the buffers that it is given. */
  constructor(
    open: (onread: OnReadOpts) => Socket,
    private readonly type: SocketType,
    private readonly owner: PeerOwner,
    private readonly step: SocketStep,
    private readonly settings: Settings,
  ) {
    this.reader = new FrameReader(this, settings.maxBatchBytes);
    const buffers = new ReadBuffer();
    const socket = open({
      buffer: () => buffers.next(this.reader),
      callback: (bytes) => {
        this.receive(buffers.take(bytes, this.reader));
        return true;
      },
    });
    this.socket = socket;
    this.writer = new FrameWriter(socket);
    this.limit = new UnreadLimit(settings);
    socket.on('data', (chunk: Buffer) => this.receive(chunk));
    socket.on('error', () => {});
    socket.on('close', () => {
      this.closed = true;
      buffers.release();
      if (!this.overdue || this.done) this.gone();
      settings.received(GARBAGE_PER_CONNECTION);
    });
    if (type === 'ROUTER') socket.write(greeting);
    else {
      socket.write(greeting.subarray(0, FIRST_GREETING));
      this.rest = greeting.subarray(FIRST_GREETING);
      socket.once('connect', () => {
        this.restTimer = setTimeout(() => this.greetWhole(), REST_OF_GREETING_MS).unref();
      });
    }
  }

  /** Sends a batch, or drops it if the connection is closed. */
  send(batch: Uint8Array): void {
    if (this.socket.writable) this.writer.add(batch);
    else this.settings.counters.droppedSends++;
  }

  flush(): void {
    this.writer.flush();
  }

  /** Whether any part of the peer's greeting has arrived. */
  get begun(): boolean {
    return this.greeted > 0;
  }

  /** Closes the connection after sending buffered data, or after `lingerMs` at the latest. `onGone` is not called. */
  end(lingerMs: number): void {
    this.done = true;
    this.notified = true;
    const { socket } = this;
    if (socket.destroyed) return;
    this.writer.flush();
    socket.end();
    socket.resume();
    const limit = setTimeout(() => socket.destroy(), lingerMs).unref();
    socket.once('close', () => clearTimeout(limit));
  }

  /** Destroys the connection because of a protocol violation or timeout. */
  refuse(reason: string): void {
    this.fault ??= reason;
    this.done = true;
    this.socket.destroy();
  }

  /** Like `refuse`, and discards the data that the operating system would otherwise deliver when a silent link returns. */
  abandon(reason: string): void {
    // Only a TCP socket, which has a family, can be reset, and only before it has been shut down.
    if (this.socket.writable && this.socket.remoteFamily !== undefined) this.socket.resetAndDestroy();
    this.refuse(reason);
  }

  limitBatches(bytes: number): void {
    this.reader.limit(Math.min(bytes, this.settings.maxBatchBytes));
  }

  /** Returns the milliseconds since part of an incomplete batch last arrived. */
  partSilence(): number {
    return performance.now() - this.partAt;
  }

  /** Number of buffered bytes that the operating system has not accepted yet. */
  get unsent(): number {
    return this.socket.destroyed ? 0 : this.socket.writableLength;
  }

  get isDrained(): boolean {
    return this.writer.isDrained;
  }

  /** Whether the peer has left so much data unread that further replies would only use memory. */
  get unread(): boolean {
    return this.socket.writableLength > MAX_UNREAD;
  }

  /** Disconnects a peer whose send buffer has stayed over the limit for too long. Call it before sending each batch. */
  checkUnread(): void {
    if (this.limit.exceeded(this.socket.writableLength)) this.refuse(UNREAD);
  }

  onMessage(batch: Uint8Array): void {
    const { step } = this;
    step.begin();
    try {
      this.owner.onMessage(this, batch);
    } catch (error) {
      receiverFailed(this.settings, error);
    }
    step.took(batch.length);
    if (step.overdue) this.overdue = true;
  }

  get halted(): boolean {
    return this.done || this.overdue;
  }

  onMultipart(): void {
    this.settings.counters.droppedFrames++;
    this.owner.onMultipart?.();
  }

  onCommand(body: Buffer): void {
    const command = readCommand(body);
    if (!this.ready) {
      const fault = readyFault(command);
      if (fault !== undefined) this.refuse(fault);
      else {
        this.ready = true;
        guarded(this.settings, () => this.owner.onReady(this));
      }
    } else if (command?.name === 'PING') {
      this.life.set(timeToLive(command.data));
      if (this.socket.writableLength < MAX_WAITING) this.socket.write(pongFrame(command.data.subarray(2)));
    }
  }

  onFault(reason: string): void {
    this.refuse(reason);
  }

  /** Processes a chunk read from the socket. */
  private receive(chunk: Buffer): void {
    if (this.done) return;
    this.life.received = true;
    if (this.overdue) {
      this.postponed = this.postponed === undefined ? chunk : Buffer.concat([this.postponed, chunk]);
      return;
    }
    const start = this.greeted < GREETING_BYTES ? this.greet(chunk) : 0;
    if (this.done) return;
    const taken = start + this.reader.read(start === 0 ? chunk : chunk.subarray(start));
    if (this.done) return;
    if (this.reader.partial) this.partAt = performance.now();
    if (this.overdue) this.pause(chunk.subarray(taken));
  }

  /** Consumes the greeting bytes at the start of a chunk and returns their number. */
  private greet(chunk: Buffer): number {
    const taken = chunk.copy(this.greeting, this.greeted);
    this.greeted += taken;
    const fault = greetingFault(this.greeting.subarray(0, this.greeted));
    // Send the complete greeting even on a mechanism mismatch, so that the peer can tell why the connection closes.
    if (fault !== undefined || this.greeted === GREETING_BYTES) this.greetWhole();
    if (fault !== undefined) this.refuse(fault);
    else if (this.greeted === GREETING_BYTES) this.socket.write(readyFrame(this.type));
    return taken;
  }

  private greetWhole(): void {
    clearTimeout(this.restTimer);
    if (this.rest !== undefined && this.socket.writable) this.socket.write(this.rest);
    this.rest = undefined;
  }

  /** Defers the rest of a chunk so that timers and other connections can run. */
  private pause(rest: Buffer): void {
    this.socket.pause();
    if (rest.length > 0) this.postponed = rest;
    this.step.later(() => {
      const waiting = this.postponed;
      this.postponed = undefined;
      this.overdue = false;
      if (waiting !== undefined) this.receive(waiting);
      if (this.overdue && !this.done) return;
      if (this.closed) this.gone();
      else this.socket.resume();
    });
  }

  private gone(): void {
    this.done = true;
    this.life.end();
    clearTimeout(this.restTimer);
    if (this.notified) return;
    this.notified = true;
    guarded(this.settings, () => this.owner.onGone(this, this.fault));
  }
}
