import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { LONG } from './handshake.js';

/** Maximum size of a ZMTP frame header, in bytes. */
const HEADER = 9;
const SHORT = 255;
/**
 * Output up to this many bytes, including headers, is copied into one buffer, which is cheaper than many small writes.
 */
const COPIED = 32 * 1024;
/**
 * Number of buffered bytes that triggers an immediate flush. A lower limit would split a publisher's burst, and the
 * dispatcher would store it in more commits.
 */
const MAX_GATHERED = 512 * 1024;
/** A batch of this size is written immediately, so that its sender can reuse the memory for the next batch. */
const FULL_BATCH = 192 * 1024;

/**
 * Write buffer shared by all connections. Sharing is safe because nearly all writes complete synchronously. If a write
 * is queued instead, a new shared buffer is allocated.
 */
let scratch = Buffer.allocUnsafeSlow(COPIED);

/**
 * Writes batches to a socket as ZMTP frames. Writes are coalesced until the next microtask, or until the buffer limit
 * is reached.
 */
export class FrameWriter {
  private batches: Uint8Array[] = [];
  /** Size of the buffered batches including frame headers, in bytes. */
  private bytes = 0;
  private readonly leave = () => this.flush();

  constructor(private readonly socket: Socket) {}

  /** Queues a batch by reference. The caller must not modify the batch afterwards. */
  add(batch: Uint8Array): void {
    // `queueMicrotask` would create an `AsyncResource` for every write.
    if (this.batches.length === 0) void Promise.resolve().then(this.leave);
    this.batches.push(batch);
    this.bytes += batch.length + HEADER;
    if (this.bytes >= MAX_GATHERED || batch.length >= FULL_BATCH) this.flush();
  }

  /** Whether the operating system has accepted every batch. */
  get isDrained(): boolean {
    return this.bytes === 0 && this.socket.writableLength === 0;
  }

  flush(): void {
    const { batches, bytes } = this;
    if (bytes === 0) return;
    this.batches = [];
    this.bytes = 0;
    if (bytes <= COPIED) this.writeCopy(batches, bytes);
    else this.writePieces(batches);
  }

  private writeCopy(batches: readonly Uint8Array[], bytes: number): void {
    const { socket } = this;
    // If the socket already has unsent data, it will keep this buffer until it is written. In that case, allocate a new
    // buffer instead of using the one that all connections share.
    const target = socket.writableLength === 0 ? scratch : Buffer.allocUnsafe(bytes);
    let at = 0;
    for (const batch of batches) {
      at = writeHeader(target, at, batch.length);
      target.set(batch, at);
      at += batch.length;
    }
    socket.write(target.subarray(0, at));
    if (target === scratch && socket.writableLength > 0) scratch = Buffer.allocUnsafeSlow(COPIED);
  }

  private writePieces(batches: readonly Uint8Array[]): void {
    const { socket } = this;
    const headers = Buffer.allocUnsafe(batches.length * HEADER);
    let at = 0;
    socket.cork();
    for (const batch of batches) {
      const start = at;
      at = writeHeader(headers, start, batch.length);
      socket.write(headers.subarray(start, at));
      socket.write(batch);
    }
    socket.uncork();
  }
}

/** Writes a frame header and returns the offset after it. */
function writeHeader(target: Buffer, at: number, length: number): number {
  if (length <= SHORT) {
    target[at] = 0;
    target[at + 1] = length;
    return at + 2;
  }
  target[at] = LONG;
  target.writeUInt32BE(Math.floor(length / 2 ** 32), at + 1);
  return target.writeUInt32BE(length >>> 0, at + 5);
}
