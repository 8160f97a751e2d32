import { Buffer } from 'node:buffer';
import { COMMAND, LONG, MORE } from './handshake.js';

/** Callbacks for the frames that a `FrameReader` decodes. */
export interface FrameOwner {
  /** A complete single-frame message arrived. The bytes may be a view of the read buffer, but are never overwritten. */
  onMessage(batch: Uint8Array): void;
  /** A multipart message arrived and was discarded, because a batch is always a single frame. */
  onMultipart(): void;
  onCommand(body: Buffer): void;
  /** The peer violated the protocol. The owner must stop reading. */
  onFault(reason: string): void;
  /** True while the reader should stop decoding frames. */
  readonly halted: boolean;
  /** Whether the handshake is complete. Until then, only command frames are allowed. */
  readonly ready: boolean;
}

/** Maximum size of a frame header: one byte of flags and eight bytes of length. */
const MAX_HEADER = 9;
/**
 * Commands up to this many bytes are accepted even if the batch limit is lower, because READY can carry application
 * properties.
 */
const MIN_COMMAND = 64 * 1024;
/**
 * Initial buffer size for a large message. The buffer grows as data arrives, so a forged length cannot force a large
 * allocation.
 */
const INITIAL_CAPACITY = 256 * 1024;

/**
 * Splits a byte stream into ZMTP frames. A message that is contiguous in memory is passed on as a view, even if it
 * spans several chunks. Any other message is copied once.
 */
export class FrameReader {
  private readonly header = new Uint8Array(MAX_HEADER);
  private headerBytes = 0;
  /**
   * The received part of an incomplete frame body, as a view into the read buffer. If the next chunk follows it in
   * memory, no copy is needed.
   */
  private tail: Buffer | undefined = undefined;
  /** Copy of an incomplete frame body whose chunks were not contiguous in memory. */
  private body: Uint8Array | undefined = undefined;
  private filled = 0;
  private size = 0;
  private flags = 0;
  /** Number of bytes received so far of a multipart message that is being discarded. */
  private multipartBytes = 0;
  private inMultipart = false;

  constructor(
    private readonly owner: FrameOwner,
    private maxBytes: number,
  ) {}

  /** Changes the maximum size of a message, also for one that has begun to arrive. */
  limit(maxBytes: number): void {
    this.maxBytes = maxBytes;
    const fault = this.partial ? this.fault() : undefined;
    if (fault !== undefined) this.owner.onFault(fault);
  }

  /**
   * Decodes frames from a chunk until the chunk ends or the connection pauses or closes. Returns the number of bytes
   * consumed.
   */
  read(chunk: Buffer): number {
    let at = 0;
    while (at < chunk.length && !this.owner.halted) {
      if (this.tail !== undefined) {
        at = this.join(this.tail, chunk);
        continue;
      }
      if (this.body !== undefined) {
        at = this.fill(this.body, chunk, at);
        continue;
      }
      const start = this.readHeader(chunk, at);
      if (start < 0) return chunk.length;
      const fault = this.fault();
      if (fault !== undefined) {
        this.owner.onFault(fault);
        return chunk.length;
      }
      at = start + this.size;
      if (at <= chunk.length) this.whole(chunk.buffer, chunk.byteOffset + start);
      else {
        this.tail = chunk.subarray(start);
        return chunk.length;
      }
    }
    return at;
  }

  /** Validates the current frame header. Returns a description of the violation, if any. */
  private fault(): string | undefined {
    if ((this.flags & ~(MORE | LONG | COMMAND)) !== 0) return 'received a frame with unknown flags';
    // ZMTP allows a command frame between the frames of a multipart message, so a command does not count towards that
    // message's size.
    const isCommand = (this.flags & COMMAND) !== 0;
    if (!isCommand && !this.owner.ready) return 'the peer did not complete the handshake';
    const size = isCommand ? this.size : this.size + this.multipartBytes;
    const maxSize = isCommand ? Math.max(this.maxBytes, MIN_COMMAND) : this.maxBytes;
    return size > maxSize ? `a message exceeds the limit of ${maxSize} bytes` : undefined;
  }

  /**
   * Reads a frame header, which may have started in an earlier chunk. Returns the offset of the body, or -1 if the
   * header is incomplete.
   */
  private readHeader(chunk: Buffer, at: number): number {
    if (this.headerBytes === 0) {
      const flags = chunk[at]!;
      const length = flags & LONG ? MAX_HEADER : 2;
      if (chunk.length - at >= length) return this.headerRead(chunk, at, length);
    }
    while (at < chunk.length) {
      this.header[this.headerBytes++] = chunk[at++]!;
      const length = this.header[0]! & LONG ? MAX_HEADER : 2;
      if (this.headerBytes === length) {
        this.headerBytes = 0;
        this.headerRead(this.header, 0, length);
        return at;
      }
    }
    return -1;
  }

  private headerRead(bytes: Uint8Array, at: number, length: number): number {
    this.flags = bytes[at]!;
    if (length === 2) this.size = bytes[at + 1]!;
    else {
      this.size = 0;
      for (let index = at + 1; index < at + MAX_HEADER; index++) this.size = this.size * 256 + bytes[index]!;
    }
    return at + length;
  }

  /** Whether the last chunk ended inside a frame body. */
  get partial(): boolean {
    return this.tail !== undefined || this.body !== undefined;
  }

  /**
   * The received part of the incomplete frame body and the number of missing bytes. Undefined if no frame is
   * incomplete, or if its body was already copied out of the read buffer.
   */
  get unfinished(): { readonly came: Buffer; readonly missing: number } | undefined {
    const came = this.tail;
    return came === undefined ? undefined : { came, missing: this.size - came.length };
  }

  /** Notifies the reader that the received part of the incomplete frame was copied to `place`. */
  moved(place: Buffer): void {
    this.tail = place;
  }

  /**
   * Continues an incomplete frame body with the next chunk. Returns the number of bytes consumed, or 0 if the chunk is
   * not contiguous and the body had to be copied first.
   */
  private join(tail: Buffer, chunk: Buffer): number {
    this.tail = undefined;
    if (tail.buffer !== chunk.buffer || tail.byteOffset + tail.length !== chunk.byteOffset) {
      const capacity = Math.min(this.size, Math.max(INITIAL_CAPACITY, tail.length));
      this.body = new Uint8Array(Buffer.allocUnsafeSlow(capacity).buffer);
      this.fill(this.body, tail, 0);
      return 0;
    }
    const missing = this.size - tail.length;
    if (chunk.length < missing) {
      this.tail = Buffer.from(tail.buffer, tail.byteOffset, tail.length + chunk.length);
      return chunk.length;
    }
    this.whole(tail.buffer, tail.byteOffset);
    return missing;
  }

  private fill(body: Uint8Array, chunk: Buffer, at: number): number {
    const end = Math.min(chunk.length, at + this.size - this.filled);
    let target = body;
    if (this.filled + end - at > target.length) {
      const more = Math.min(this.size, Math.max(target.length * 2, this.filled + end - at));
      target = new Uint8Array(Buffer.allocUnsafeSlow(more).buffer);
      target.set(body.subarray(0, this.filled));
      this.body = target;
    }
    target.set(chunk.subarray(at, end), this.filled);
    this.filled += end - at;
    if (this.filled === this.size) {
      this.body = undefined;
      this.filled = 0;
      this.whole(target.buffer as ArrayBuffer, 0);
    }
    return end;
  }

  /** Passes a complete frame to the owner. */
  private whole(buffer: ArrayBufferLike, offset: number): void {
    const { flags, size, inMultipart: inForeign } = this;
    if (flags & COMMAND) {
      this.owner.onCommand(Buffer.from(buffer as ArrayBuffer, offset, size));
      return;
    }
    this.inMultipart = (flags & MORE) !== 0;
    if (this.inMultipart) this.multipartBytes += size;
    else if (inForeign) {
      this.multipartBytes = 0;
      this.owner.onMultipart();
    } else this.owner.onMessage(new Uint8Array(buffer, offset, size));
  }
}
