import type { ServerResponse } from 'node:http';
import type { Writable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { Fifo } from '@trunkline/proto/internal';

/** Maximum number of bytes that are passed to the socket at once. */
export const SLICE_BYTES = 64 * 1024;

/**
 * Writes the body of a response in slices, and disconnects a client that accepts no slice within the timeout. Node.js
 * reports only that a whole write has completed, so after one large write a slow client would look like a stalled one.
 */
export class PacedWriter {
  private readonly parts = new Fifo<Uint8Array>();
  /** Number of bytes of the first part that have been written. */
  private offset = 0;
  /** Number of bytes that have not been passed to the socket yet. */
  waitingBytes = 0;
  private timer: NodeJS.Timeout;
  private isEnding = false;
  private isBlocked = false;

  /**
   * @param sink The response itself, or its socket if the parts are already framed.
   * @param onDrained Called once when all parts have been written, unless the response has ended. The writer is then done.
   */
  constructor(
    private readonly response: ServerResponse,
    private readonly sink: Writable,
    private readonly timeoutMs: number,
    private readonly onDrained?: () => void,
  ) {
    this.timer = this.startTimer();
    response.once('close', this.dispose);
  }

  /** Appends parts to the body. */
  write(parts: readonly Uint8Array[]): void {
    for (const part of parts) {
      this.parts.push(part);
      this.waitingBytes += part.length;
    }
    if (!this.isBlocked) this.pump();
  }

  /** Appends the last parts, and ends the response after them. The timeout applies until the response has closed. */
  end(parts: readonly Uint8Array[] = []): void {
    this.isEnding = true;
    this.write(parts);
  }

  private startTimer(): NodeJS.Timeout {
    return setTimeout(abort, this.timeoutMs, this.response).unref();
  }

  private pump(): void {
    const { sink } = this;
    while (this.parts.size > 0 && !sink.writableNeedDrain && !sink.destroyed) this.writeSlice();
    if (this.isEnding && this.parts.size === 0) this.response.end();
    else if (sink.writableNeedDrain) {
      this.isBlocked = true;
      sink.once('drain', this.resume);
    } else if (this.parts.size === 0) {
      this.dispose();
      this.onDrained?.();
    }
  }

  private writeSlice(): void {
    const { socket } = this.response;
    socket?.cork();
    for (let space = SLICE_BYTES; space > 0 && this.parts.size > 0;) {
      const part = this.parts.peek()!;
      const slice = part.subarray(this.offset, this.offset + space);
      this.sink.write(slice);
      space -= slice.length;
      this.waitingBytes -= slice.length;
      this.offset = this.offset + slice.length < part.length ? this.offset + slice.length : 0;
      if (this.offset === 0) this.parts.shift();
    }
    socket?.uncork();
  }

  private readonly resume = (): void => {
    this.isBlocked = false;
    clearTimeout(this.timer);
    this.timer = this.startTimer();
    this.pump();
  };

  private readonly dispose = (): void => {
    clearTimeout(this.timer);
    this.sink.off('drain', this.resume);
    this.response.off('close', this.dispose);
  };
}

/** Closes the connection so that the client sees an incomplete response. */
export function abort(response: ServerResponse): void {
  const { socket, req } = response;
  // An HTTP/1.0 stream has no framing, so an orderly close would look like its end. TLS marks an orderly close itself.
  if (req.httpVersion === '1.0' && socket?.writable && !(socket instanceof TLSSocket)) socket.resetAndDestroy();
  response.destroy();
}
