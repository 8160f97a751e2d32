import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { guarded, receiverFailed } from '../guarded.js';
import type { Settings } from '../settings.js';
import type { SocketStep } from '../step.js';
import { MAX_UNREAD, UNREAD, UnreadLimit } from '../unread-limit.js';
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
import { Sending } from './sending.js';
import { TimeToLive } from './time-to-live.js';

/** Who hears of a connection. */
export interface PeerOwner {
  /** The handshake is done: from now on batches go both ways. */
  onReady(peer: ZmtpPeer): void;
  onMessage(peer: ZmtpPeer, batch: Uint8Array): void;
  /** A message of several frames came and was dropped. */
  onForeign?(): void;
  /** The connection is over; called once, and last. `fault` says why this end broke it off, if it did. */
  onGone(peer: ZmtpPeer, fault: string | undefined): void;
}

/**
 * Of its greeting, whoever dials sends signature and version first and the rest behind the peer's: a listener that wants
 * security closes at the first other mechanism that it sees, and nobody would hear why.
 */
const FIRST_GREETING = 11;
/** How long after the first part the rest is sent in any case, ms: the peer may wait for all of it before it says a word. */
const REST_OF_GREETING_MS = 100;
/** With more than this waiting for a peer it gets no PONG, bytes: who asks and does not read is left alone. */
const MAX_WAITING = 64 * 1024;
/**
 * What a connection leaves to the collector of garbage when it is over: buffers, and all that was made for it, bytes.
 */
const LEFT_BEHIND = 256 * 1024;

/** One connection that speaks ZMTP, at either end. */
export class ZmtpPeer implements FrameOwner {
  ready = false;
  /** Nothing more is read. */
  done = false;
  /** The step goes on for too long: nothing more is read before the next. */
  private overdue = false;
  /** What was read and waits for the next step. Put back into the socket it would be lost with a connection that is reset. */
  private postponed: Buffer | undefined = undefined;
  private closed = false;
  private notified = false;
  private fault: string | undefined = undefined;
  private readonly greeting = Buffer.alloc(GREETING_BYTES);
  private greeted = 0;
  /** The rest of the own greeting, until it is sent. */
  private rest: Buffer | undefined = undefined;
  private restTimer: NodeJS.Timeout | undefined = undefined;
  private readonly life = new TimeToLive(() => this.refuse('it is silent for longer than its PING allows'));
  readonly reader: FrameReader;
  private readonly sending: Sending;
  /** When a chunk last ended within a frame, ms. */
  private partAt = Number.NEGATIVE_INFINITY;
  private readonly limit: UnreadLimit;

  constructor(
    private readonly socket: Socket,
    private readonly type: SocketType,
    private readonly owner: PeerOwner,
    private readonly step: SocketStep,
    private readonly settings: Settings,
  ) {
    this.reader = new FrameReader(this, settings.maxBatchBytes);
    this.sending = new Sending(socket);
    this.limit = new UnreadLimit(settings);
    socket.on('data', (chunk: Buffer) => this.receive(chunk));
    socket.on('error', () => {});
    socket.on('close', () => {
      this.closed = true;
      if (!this.overdue || this.done) this.gone();
      settings.received(LEFT_BEHIND);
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

  /** A connection that is over drops the batch. */
  send(batch: Uint8Array): void {
    if (this.socket.writable) this.sending.add(batch);
    else this.settings.counters.droppedSends++;
  }

  /** Something came of the peer's greeting. */
  get begun(): boolean {
    return this.greeted > 0;
  }

  /** Ends the connection once what was sent has left, after `lingerMs` in any case. Nobody is told of it. */
  end(lingerMs: number): void {
    this.done = true;
    this.notified = true;
    const { socket } = this;
    if (socket.destroyed) return;
    this.sending.flush();
    socket.end();
    socket.resume();
    const limit = setTimeout(() => socket.destroy(), lingerMs).unref();
    socket.once('close', () => clearTimeout(limit));
  }

  /** Ends the connection at once: the peer breaks the protocol, or takes too long. */
  refuse(reason: string): void {
    this.fault ??= reason;
    this.done = true;
    this.socket.destroy();
  }

  /** How long ago a part of an unfinished batch came, ms. */
  partSilence(): number {
    return performance.now() - this.partAt;
  }

  /** Bytes that the system has not taken yet. */
  get unsent(): number {
    return this.socket.destroyed ? 0 : this.socket.writableLength;
  }

  /** Whether it leaves unread what it was sent: more answers would only take memory. */
  get unread(): boolean {
    return this.socket.writableLength > MAX_UNREAD;
  }

  /** To be asked before each batch: refuses a peer for which very much has waited for long. */
  mind(): void {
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

  onForeign(): void {
    this.settings.counters.droppedFrames++;
    this.owner.onForeign?.();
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

  /** Takes what was read. */
  receive(chunk: Buffer): void {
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

  /** Takes what belongs to the greeting; returns how many bytes that is. */
  private greet(chunk: Buffer): number {
    const taken = chunk.copy(this.greeting, this.greeted);
    this.greeted += taken;
    const fault = greetingFault(this.greeting.subarray(0, this.greeted));
    // a peer with another mechanism has a right to the whole greeting, too: it says why this end leaves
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

  /** Lets timers and other connections have their turn before the rest of a chunk. */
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
