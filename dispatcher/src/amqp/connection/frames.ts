import { readU16BE, readU32BE } from '../codec/big-endian.js';
import { AmqpError } from '../codec/reply.js';

/*
 * A frame:
 *
 *   offset  0        1         3        7          7 + size
 *           type     channel   size     payload    end
 *           u8       u16       u32                 u8 = 206
 */
export const FRAME_TYPE = { method: 1, header: 2, body: 3, heartbeat: 8 } as const;
export const FRAME_HEAD = 7;
export const FRAME_END = 206;
/** Bytes around the payload. */
export const FRAME_EXTRA = 8;

/** Who takes frames. What it throws ends the connection. */
export interface FrameSink {
  /**
   * A whole frame, from `at` to `end`. Behind it, up to `limit`, stands what came with it: the sink may take frames from there,
   * too. Returns where the next one begins.
   */
  frame(bytes: Uint8Array, at: number, end: number, limit: number): number;
  /** Whether a body frame of this channel may be given in parts, as it comes. */
  takesParts(channel: number, size: number): boolean;
  bodyPart(channel: number, bytes: Uint8Array, start: number, end: number): void;
}

/**
 * Cuts a stream of bytes into frames. Frames that lie within one chunk are not copied. The size of a frame is checked before any
 * memory is taken for it.
 */
export class FrameDecoder {
  private readonly head = new Uint8Array(FRAME_HEAD);
  private headBytes = 0;
  /** A frame that a chunk ended in. */
  private frame: Uint8Array | undefined = undefined;
  private filled = 0;
  /** What is missing of a body frame that is given in parts, its end included. */
  private partLeft = 0;
  private partChannel = 0;
  /** It may complete a message, so it waits until the frame has ended well. */
  private lastPart: Uint8Array | undefined = undefined;

  /** @param maxFrame longest frame as it was negotiated, bytes */
  constructor(
    private readonly sink: FrameSink,
    public maxFrame: number,
  ) {}

  /** @throws AmqpError FRAME_ERROR, and what the sink throws */
  read(chunk: Uint8Array): void {
    const limit = chunk.length;
    let at = this.resume(chunk);
    while (at < limit) {
      if (limit - at < FRAME_HEAD) {
        while (at < limit) this.head[this.headBytes++] = chunk[at++]!;
        return;
      }
      const end = at + this.sizeAt(chunk, at);
      if (end > limit) {
        this.begin(chunk, at, limit);
        return;
      }
      checkEnd(chunk[end - 1]!);
      at = this.sink.frame(chunk, at, end, limit);
    }
  }

  /** Goes on with what the last chunk ended in. Returns where the next frame begins. */
  private resume(chunk: Uint8Array): number {
    let at = 0;
    if (this.headBytes > 0) {
      while (this.headBytes < FRAME_HEAD && at < chunk.length) this.head[this.headBytes++] = chunk[at++]!;
      if (this.headBytes < FRAME_HEAD) return at;
      this.headBytes = 0;
      this.begin(this.head, 0, FRAME_HEAD);
    }
    if (this.partLeft > 0) return this.readPart(chunk, at, chunk.length);
    const { frame } = this;
    if (frame === undefined) return at;
    const end = Math.min(chunk.length, at + frame.length - this.filled);
    frame.set(chunk.subarray(at, end), this.filled);
    this.filled += end - at;
    if (this.filled === frame.length) {
      this.frame = undefined;
      checkEnd(frame[frame.length - 1]!);
      this.sink.frame(frame, 0, frame.length, frame.length);
    }
    return end;
  }

  /** Takes the beginning of a frame, its head at least. */
  private begin(bytes: Uint8Array, at: number, limit: number): void {
    const size = this.sizeAt(bytes, at);
    const channel = readU16BE(bytes, at + 1);
    if (bytes[at] === FRAME_TYPE.body && this.sink.takesParts(channel, size - FRAME_EXTRA)) {
      this.partChannel = channel;
      this.partLeft = size - FRAME_HEAD;
      this.readPart(bytes, at + FRAME_HEAD, limit);
      return;
    }
    this.frame = new Uint8Array(size);
    this.frame.set(bytes.subarray(at, limit));
    this.filled = limit - at;
  }

  private readPart(bytes: Uint8Array, at: number, limit: number): number {
    const end = Math.min(limit, at + this.partLeft - 1);
    this.partLeft -= end - at;
    if (this.partLeft > 1) {
      if (end > at) this.sink.bodyPart(this.partChannel, bytes, at, end);
      return end;
    }
    if (end > at) this.lastPart = bytes.subarray(at, end);
    if (end === limit) return end;
    checkEnd(bytes[end]!);
    const { lastPart } = this;
    this.partLeft = 0;
    this.lastPart = undefined;
    if (lastPart !== undefined) this.sink.bodyPart(this.partChannel, lastPart, 0, lastPart.length);
    return end + 1;
  }

  /** Length of the whole frame. Some clients do not count the bytes around the payload, which is let pass. */
  private sizeAt(bytes: Uint8Array, at: number): number {
    const size = readU32BE(bytes, at + 3);
    if (size > this.maxFrame) {
      throw new AmqpError('FRAME_ERROR', `a frame of ${size} bytes is longer than the negotiated ${this.maxFrame}`);
    }
    return size + FRAME_EXTRA;
  }
}

function checkEnd(byte: number): void {
  if (byte !== FRAME_END) throw new AmqpError('FRAME_ERROR', `a frame ends with ${byte}, not with ${FRAME_END}`);
}
