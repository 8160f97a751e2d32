import type { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { guarded, receiverFailed } from '../guarded.js';
import type { Settings } from '../settings.js';
import type { SocketStep } from '../step.js';
import { UNREAD, UnreadLimit } from '../unread-limit.js';

/**
 * Up to so many bytes are copied out of what was read with them, so that whoever keeps a batch of a slow stream keeps no
 * slab of 64 KiB.
 */
const MAX_COPIED = 16 * 1024;
/** What a connection leaves to the collector of garbage when it is over, bytes. */
const LEFT_BEHIND = 64 * 1024;

/** Codes of RFC 6455 §7.4.1. */
const CloseCode = { done: 1000, leaving: 1001, unsupported: 1003 } as const;

/** Who hears of a WebSocket. */
export interface WsPeerOwner {
  onMessage(batch: Uint8Array): void;
  /** The connection is over; called once, and last, unless this end closed it. `fault` says what was wrong, if anything. */
  onGone(fault: string | undefined): void;
}

/** One open WebSocket, at either end. */
export class WsPeer {
  /** Nothing more is taken. */
  done = false;
  private closed = false;
  private notified = false;
  private fault: string | undefined = undefined;
  /** The step goes on for too long: what has been read already waits for the next. */
  private overdue = false;
  private waiting: Uint8Array[] = [];
  /** When anything last came, ms. */
  private receivedAt = Number.NEGATIVE_INFINITY;
  private readonly limit: UnreadLimit;

  /** @param wire what `socket` reads from */
  constructor(
    private readonly socket: WebSocket,
    wire: Duplex,
    private readonly owner: WsPeerOwner,
    private readonly step: SocketStep,
    private readonly settings: Settings,
  ) {
    this.limit = new UnreadLimit(settings);
    wire.on('data', () => {
      this.receivedAt = performance.now();
    });
    socket.on('message', (data, isBinary) => {
      if (!isBinary) this.refuse('it sent text, a batch is a binary frame', CloseCode.unsupported);
      else this.receive(batchOf(data as Buffer));
    });
    socket.on('error', (error) => {
      this.fault ??= error.message;
    });
    socket.on('close', () => {
      this.closed = true;
      // what was read before the end is handled to its end
      if (!this.overdue || this.done) this.gone();
      settings.received(LEFT_BEHIND);
    });
  }

  /** A connection that is over drops the batch. */
  send(batch: Uint8Array): void {
    if (this.done || this.socket.readyState !== this.socket.OPEN) {
      this.settings.counters.droppedSends++;
      return;
    }
    if (this.limit.exceeded(this.socket.bufferedAmount)) {
      this.fault ??= UNREAD;
      this.socket.terminate();
    } else this.socket.send(batch);
  }

  /** How long ago something came, be it a part of a batch, ms. */
  partSilence(): number {
    return performance.now() - this.receivedAt;
  }

  /** Ends the connection at once, with what waits to be sent. Nobody is told of it. */
  abandon(): void {
    this.notified = true;
    this.done = true;
    this.socket.terminate();
  }

  /**
   * Ends the connection once what was sent has left, after `lingerMs` in any case; without it `ws` has a limit of its own.
   * Nobody is told of it.
   */
  end(lingerMs?: number): void {
    this.notified = true;
    this.finish(lingerMs === undefined ? CloseCode.done : CloseCode.leaving);
    if (lingerMs !== undefined) this.limitClose(lingerMs);
  }

  /** Ends the connection: the peer breaks the protocol, or takes too long. */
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
    else this.hand(batch);
  }

  private hand(batch: Uint8Array): void {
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

  /** Lets timers and other connections have their turn. */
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

/** A plain array that holds at most some times its own size. */
function batchOf(data: Buffer): Uint8Array {
  const { buffer, byteOffset, length } = data;
  const view = new Uint8Array(buffer, byteOffset, length);
  return length <= MAX_COPIED && buffer.byteLength > 2 * length ? view.slice() : view;
}
