import { Buffer } from 'node:buffer';
import type { Flushable, Flusher } from '@trunkline/proto/internal';
import type { StoredContent } from '../broker/ports.js';
import { writeU64BE } from '../codec/big-endian.js';
import { BASIC_CLASS, CONTENT } from '../codec/content.js';
import { encodeMethod, type MethodArguments, type MethodName, methodId } from '../codec/methods.js';
import { TargetBuffer } from '../codec/target-buffer.js';
import { FRAME_END, FRAME_EXTRA, FRAME_HEAD, FRAME_TYPE } from './frames.js';

/** Size of the buffers in which output is batched during one event-loop iteration, in bytes. */
const BUFFER_BYTES = 64 * 1024;
/** Maximum number of pooled output buffers, shared by all connections. */
const MAX_FREE = 64;
const free: TargetBuffer[] = [];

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
  target = TargetBuffer.EMPTY;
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

  /** Reserves `length` bytes, which the caller must fill completely. Returns their offset in `target`. */
  reserve(length: number): number {
    if (this.length + length > this.target.bytes.length) this.renew(length);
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
    const pooled = length > BUFFER_BYTES ? undefined : free.pop();
    this.target =
      pooled ?? new TargetBuffer(new Uint8Array(Buffer.allocUnsafeSlow(Math.max(length, BUFFER_BYTES)).buffer));
  }

  flush(): void {
    this.complete();
    this.dirty = false;
    this.write();
    if (this.socket.writableLength === 0) this.emptied();
  }

  private write(): void {
    const { target, length, socket } = this;
    if (length === 0) return;
    const { bytes } = target;
    target.releaseSource();
    this.target = TargetBuffer.EMPTY;
    this.length = 0;
    this.sent = true;
    if (this.closed) return;
    socket.write(length === bytes.length ? bytes : bytes.subarray(0, length));
    if (socket.writableLength === 0) this.replyBytes = 0;
    // The kernel usually accepts all data synchronously, in which case the buffer can be reused.
    if (socket.writableLength === 0 && bytes.length === BUFFER_BYTES && free.length < MAX_FREE) free.push(target);
  }

  method<Name extends MethodName>(channel: number, name: Name, args: MethodArguments<Name>): void {
    this.frame(FRAME_TYPE.method, channel, encodeMethod(name, args));
  }

  frame(type: number, channel: number, payload: Uint8Array): void {
    this.replyBytes += payload.length + FRAME_EXTRA;
    const at = this.reserve(payload.length + FRAME_EXTRA);
    this.endFrame(this.target.put(payload, this.head(at, type, channel, payload.length)));
  }

  /** Writes a frame header, and returns the offset of the payload. */
  head(at: number, type: number, channel: number, size: number): number {
    const { view } = this.target;
    view.setUint8(at, type);
    view.setUint16(at + 1, channel);
    view.setUint32(at + 3, size);
    return at + FRAME_HEAD;
  }

  /** Writes the frame-end byte, and returns the offset of the next frame. */
  endFrame(at: number): number {
    this.target.view.setUint8(at, FRAME_END);
    return at + 1;
  }

  heartbeat(): void {
    const at = this.reserve(HEARTBEAT.length);
    this.target.put(HEARTBEAT, at);
  }

  /** Writes a publisher confirm: `basic.ack` or `basic.nack`. */
  confirm(channel: number, tag: number, multiple: boolean, taken: boolean): void {
    const at = this.head(this.reserve(FRAME_EXTRA + 13), FRAME_TYPE.method, channel, 13);
    const { view } = this.target;
    this.replyBytes += FRAME_EXTRA + 13;
    view.setUint32(at, taken ? ACK : NACK);
    writeU64BE(view, at + 4, tag);
    view.setUint8(at + 12, multiple ? 1 : 0);
    this.endFrame(at + 13);
  }

  /**
   * Writes the content header frame and body frames of a message at offset `at`, with at most `maxBody` bytes per body
   * frame. The caller must have reserved the space.
   */
  content(at: number, channel: number, content: StoredContent, maxBody: number): void {
    const { target } = this;
    const { bytes: from, propertiesStart, bodyStart, bodyEnd } = content;
    let next = this.head(at, FRAME_TYPE.header, channel, CONTENT.flags + bodyStart - propertiesStart);
    // Write the class ID and a weight of 0.
    target.view.setUint32(next, BASIC_CLASS << 16);
    writeU64BE(target.view, next + CONTENT.bodySize, bodyEnd - bodyStart);
    next = this.endFrame(target.copy(from, propertiesStart, bodyStart, next + CONTENT.flags));
    for (let start = bodyStart; start < bodyEnd; start += maxBody) {
      const end = Math.min(bodyEnd, start + maxBody);
      next = this.head(next, FRAME_TYPE.body, channel, end - start);
      next = this.endFrame(target.copy(from, start, end, next));
    }
  }
}

/** Returns the total size of a message's content header frame and body frames, in bytes. */
export function contentLength({ propertiesStart, bodyStart, bodyEnd }: StoredContent, maxBody: number): number {
  const body = bodyEnd - bodyStart;
  return FRAME_EXTRA + CONTENT.flags + bodyEnd - propertiesStart + Math.ceil(body / maxBody) * FRAME_EXTRA;
}
