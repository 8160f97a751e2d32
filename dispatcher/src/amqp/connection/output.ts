import { Buffer } from 'node:buffer';
import type { Flushable, Flusher } from '@trunkline/proto';
import type { StoredContent } from '../broker/ports.js';
import { writeU16BE, writeU32BE, writeU64BE } from '../codec/big-endian.js';
import { BASIC_CLASS, CONTENT } from '../codec/content.js';
import { encodeMethod, type MethodArguments, type MethodName, methodId } from '../codec/methods.js';
import { FRAME_END, FRAME_EXTRA, FRAME_HEAD, FRAME_TYPE } from './frames.js';

/** Size of the buffers in which output is batched during one event-loop iteration, in bytes. */
const BUFFER_BYTES = 64 * 1024;
/** Maximum number of pooled output buffers, shared by all connections. */
const MAX_FREE = 64;
const free: Uint8Array[] = [];
const EMPTY = new Uint8Array(0);

/** Up to this number of bytes, a loop copies faster than creating a view and calling `set`. */
const SHORT = 64;

const ACK = methodId('basic.ack');
const NACK = methodId('basic.nack');
const HEARTBEAT = Uint8Array.of(FRAME_TYPE.heartbeat, 0, 0, 0, 0, 0, 0, FRAME_END);

/** The part of a Node.js socket that `FrameOutput` uses. */
export interface OutputSocket {
  readonly writableLength: number;
  write(bytes: Uint8Array): boolean;
}

/**
 * Batches the outgoing frames of a connection, and writes them when the buffer is full or the event-loop iteration
 * ends.
 */
export class FrameOutput implements Flushable {
  /** The current output buffer. Callers write frames directly into it after calling `reserve`. */
  bytes: Uint8Array = EMPTY;
  private length = 0;
  private dirty = false;
  /** Whether data was sent since this flag was last cleared, in which case no heartbeat is needed. */
  sent = false;
  /** Bytes of replies and returned messages written since the socket's buffer was last empty. */
  replyBytes = 0;
  /** Whether the socket is closed. Further output is discarded. */
  closed = false;

  /**
   * @param complete Called before each flush to append frames that were held back, such as publisher confirms.
   * @param emptied Called after a flush that the kernel accepted completely, for which a socket may emit no `drain`.
   */
  constructor(
    private readonly socket: OutputSocket,
    private readonly flusher: Flusher,
    private readonly complete: () => void,
    private readonly emptied: () => void,
  ) {}

  /** Number of bytes not yet passed to the operating system. */
  get waiting(): number {
    return this.socket.writableLength + this.length;
  }

  /** Reserves `length` bytes, which the caller must fill completely. Returns their offset in `bytes`. */
  reserve(length: number): number {
    if (this.length + length > this.bytes.length) this.renew(length);
    const at = this.length;
    this.length = at + length;
    this.wake();
    return at;
  }

  /** Schedules a flush at the end of the event-loop iteration. */
  wake(): void {
    if (this.dirty) return;
    this.dirty = true;
    this.flusher.add(this);
  }

  private renew(length: number): void {
    this.write();
    this.bytes =
      length > BUFFER_BYTES ? Buffer.allocUnsafeSlow(length) : (free.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES));
  }

  flush(): void {
    this.complete();
    this.dirty = false;
    this.write();
    if (this.socket.writableLength === 0) this.emptied();
  }

  private write(): void {
    const { bytes, length, socket } = this;
    if (length === 0) return;
    this.bytes = EMPTY;
    this.length = 0;
    this.sent = true;
    if (this.closed) return;
    socket.write(length === bytes.length ? bytes : bytes.subarray(0, length));
    if (socket.writableLength === 0) this.replyBytes = 0;
    // The kernel usually accepts all data synchronously, in which case the buffer can be reused.
    if (socket.writableLength === 0 && bytes.length === BUFFER_BYTES && free.length < MAX_FREE) free.push(bytes);
  }

  method<Name extends MethodName>(channel: number, name: Name, args: MethodArguments<Name>): void {
    this.frame(FRAME_TYPE.method, channel, encodeMethod(name, args));
  }

  frame(type: number, channel: number, payload: Uint8Array): void {
    this.replyBytes += payload.length + FRAME_EXTRA;
    const at = this.reserve(payload.length + FRAME_EXTRA);
    this.bytes.set(payload, this.head(at, type, channel, payload.length));
    this.bytes[at + FRAME_HEAD + payload.length] = FRAME_END;
  }

  /** Writes a frame header, and returns the offset of the payload. */
  head(at: number, type: number, channel: number, size: number): number {
    const { bytes } = this;
    bytes[at] = type;
    writeU16BE(bytes, at + 1, channel);
    writeU32BE(bytes, at + 3, size);
    return at + FRAME_HEAD;
  }

  heartbeat(): void {
    const at = this.reserve(HEARTBEAT.length);
    this.bytes.set(HEARTBEAT, at);
  }

  /** Writes a publisher confirm: `basic.ack` or `basic.nack`. */
  confirm(channel: number, tag: number, multiple: boolean, taken: boolean): void {
    const at = this.head(this.reserve(FRAME_EXTRA + 13), FRAME_TYPE.method, channel, 13);
    const { bytes } = this;
    this.replyBytes += FRAME_EXTRA + 13;
    writeU32BE(bytes, at, taken ? ACK : NACK);
    writeU64BE(bytes, at + 4, tag);
    bytes[at + 12] = multiple ? 1 : 0;
    bytes[at + 13] = FRAME_END;
  }

  /**
   * Writes the content header frame and body frames of a message at offset `at`, with at most `maxBody` bytes per body
   * frame. The caller must have reserved the space.
   */
  content(at: number, channel: number, content: StoredContent, maxBody: number): void {
    const { bytes } = this;
    const { bytes: from, propertiesStart, bodyStart, bodyEnd } = content;
    let next = this.head(at, FRAME_TYPE.header, channel, CONTENT.flags + bodyStart - propertiesStart);
    // Write the class ID and a weight of 0.
    writeU32BE(bytes, next, BASIC_CLASS << 16);
    writeU64BE(bytes, next + CONTENT.bodySize, bodyEnd - bodyStart);
    next = copyPart(from, propertiesStart, bodyStart, bytes, next + CONTENT.flags);
    bytes[next++] = FRAME_END;
    for (let start = bodyStart; start < bodyEnd; start += maxBody) {
      const end = Math.min(bodyEnd, start + maxBody);
      next = this.head(next, FRAME_TYPE.body, channel, end - start);
      next = copyPart(from, start, end, bytes, next);
      bytes[next++] = FRAME_END;
    }
  }
}

/** Returns the total size of a message's content header frame and body frames, in bytes. */
export function contentLength({ propertiesStart, bodyStart, bodyEnd }: StoredContent, maxBody: number): number {
  const body = bodyEnd - bodyStart;
  return FRAME_EXTRA + CONTENT.flags + bodyEnd - propertiesStart + Math.ceil(body / maxBody) * FRAME_EXTRA;
}

/** Copies a range of `from` to offset `at` in `target`, and returns the end offset in `target`. */
export function copyPart(from: Uint8Array, start: number, end: number, target: Uint8Array, at: number): number {
  if (end - start > SHORT) target.set(from.subarray(start, end), at);
  else for (let index = start, to = at; index < end; index++, to++) target[to] = from[index]!;
  return at + end - start;
}
