import { readU16BE, readU32BE } from '../codec/big-endian.js';
import { AmqpError } from '../codec/reply.js';

/*
 * Layout of an AMQP frame:
 *
 *   offset  0        1         3        7          7 + size
 *           type     channel   size     payload    end
 *           u8       u16       u32                 u8 = 206
 */
export const FRAME_TYPE = { method: 1, header: 2, body: 3, heartbeat: 8 } as const;
export const FRAME_HEAD = 7;
export const FRAME_END = 206;
/** Framing overhead per frame, in bytes. */
export const FRAME_EXTRA = 8;
/**
 * Size up to which a method on channel 0 may exceed the negotiated frame size, in bytes.
 * @limit Frame of a connection method before the login | {bytes} | Connection error 501
 */
const MAX_LOGIN_FRAME = 32 * 1024;

/** Receiver of decoded frames. An exception thrown by the receiver closes the connection. */
export interface FrameSink {
  /**
   * Handles the complete frame from `at` to `end`. The buffer holds further input up to `limit`, from which the
   * receiver may consume more frames. Returns the offset of the next unconsumed frame.
   */
  frame(bytes: Uint8Array, at: number, end: number, limit: number): number;
  /** Whether a body frame on this channel may be delivered in parts as it arrives. */
  takesParts(channel: number, size: number): boolean;
  bodyPart(channel: number, bytes: Uint8Array, start: number, end: number): void;
}

/**
 * Splits a byte stream into AMQP frames. A frame that arrives in a single socket read is not copied. The size of a
 * frame is validated before memory is allocated for it.
 */
export class FrameDecoder {
  private readonly head = new Uint8Array(FRAME_HEAD);
  private headBytes = 0;
  /** Buffer for an incomplete frame that continues in the next socket read. */
  private frame: Uint8Array | undefined = undefined;
  private filled = 0;
  /** Remaining bytes of a body frame that is delivered in parts, including the frame-end byte. */
  private partLeft = 0;
  private partChannel = 0;
  /**
   * The last chunk of a body frame that arrives in chunks. The chunk may complete a message, so it is not passed on
   * until the frame-end byte has been verified.
   */
  private lastPart: Uint8Array | undefined = undefined;

  /** @param maxFrame Negotiated maximum frame size, in bytes. */
  constructor(
    private readonly sink: FrameSink,
    public maxFrame: number,
  ) {}

  /** @throws AmqpError FRAME_ERROR, or any error thrown by the sink. */
  read({ buffer, byteOffset, length: limit }: Uint8Array): void {
    // Frames that span reads are plain arrays. If the others were Buffers, V8 would optimize every decoder for both.
    const chunk = new Uint8Array(buffer, byteOffset, limit);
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

  /** Continues the frame that the previous socket read left incomplete. Returns the offset of the next frame. */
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

  /** Starts an incomplete frame, of which at least the frame header is available. */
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

  /**
   * Returns the total size of a frame. Only the payload is checked against `maxFrame`, because some clients do not
   * count the framing overhead.
   */
  private sizeAt(bytes: Uint8Array, at: number): number {
    const type = bytes[at]!;
    if (type === 0 || (type > FRAME_TYPE.body && type !== FRAME_TYPE.heartbeat)) {
      throw new AmqpError('FRAME_ERROR', `unknown frame type ${type}`);
    }
    const size = readU32BE(bytes, at + 3);
    if (size > this.maxFrame && !isLoginFrame(bytes, at, size)) {
      throw new AmqpError('FRAME_ERROR', `frame size ${size} exceeds the negotiated maximum of ${this.maxFrame} bytes`);
    }
    return size + FRAME_EXTRA;
  }
}

/**
 * Whether a frame is a method on channel 0 that is small enough to be accepted whatever the negotiated frame size.
 * `connection.start-ok` and `connection.update-secret` carry tokens, and clients cannot split a method into frames.
 */
function isLoginFrame(bytes: Uint8Array, at: number, size: number): boolean {
  return size <= MAX_LOGIN_FRAME && bytes[at] === FRAME_TYPE.method && bytes[at + 1] === 0 && bytes[at + 2] === 0;
}

function checkEnd(byte: number): void {
  if (byte !== FRAME_END) throw new AmqpError('FRAME_ERROR', `invalid frame-end byte ${byte}, expected ${FRAME_END}`);
}
