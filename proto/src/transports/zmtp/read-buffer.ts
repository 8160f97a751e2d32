import { Buffer } from 'node:buffer';

/** Minimum and maximum size of a socket's read buffer, in bytes. The size doubles whenever reading fills the buffer. */
const MIN_SLAB = 64 * 1024;
const MAX_SLAB = 512 * 1024;
/**
 * Reads up to this many bytes are copied out of the read buffer, so that keeping a small message does not keep the
 * whole buffer in memory.
 */
const MAX_COPIED = 16 * 1024;
/**
 * Maximum total by which the read buffers of all sockets may exceed `MIN_SLAB`, in bytes. A message that waits keeps its
 * whole buffer in memory, so large buffers for hundreds of busy connections would break the memory limit.
 */
const MAX_GROWTH = 4 * 1024 * 1024;
/** Number of consecutive small reads after which a socket gives up its own read buffer. */
const QUIET_READS = 8;

/**
 * The read buffer of all sockets that receive little, so that 10,000 idle connections need no buffer each. Sharing is
 * safe because Node.js reports each read before it starts the next, and the bytes are then copied.
 */
const shared = Buffer.allocUnsafeSlow(MIN_SLAB);
const NOTHING = Buffer.alloc(0);
let growth = 0;

/** The frame decoder's state for an incomplete message. */
interface ReadProgress {
  /** The received part of the incomplete message and the number of missing bytes. */
  readonly unfinished: { readonly came: Buffer; readonly missing: number } | undefined;
  /** Notifies the decoder that the received part of the incomplete message was copied to `place`. */
  moved(place: Buffer): void;
}

/**
 * Supplies a socket's read buffers, so that one system call reads many batches and each batch stays contiguous across
 * reads. By default, Node.js reads 64 KiB at a time, and larger batches must be reassembled.
 */
export class ReadBuffer {
  private size = MIN_SLAB;
  private slab = NOTHING;
  private used = 0;
  private smallReads = QUIET_READS;

  /**
   * Returns the buffer for the next read.
   * @param reader The decoder of the earlier reads. Undefined before the first read.
   */
  next(reader?: ReadProgress): Uint8Array {
    const { size } = this;
    const unfinished = reader?.unfinished;
    if (this.smallReads >= QUIET_READS) {
      this.release();
      return shared;
    }
    const left = this.slab.length - this.used;
    const wanted = unfinished?.missing ?? size / 4;
    if (wanted > left) {
      const movable = unfinished !== undefined && unfinished.came.length + unfinished.missing <= size;
      if (movable || left < size / 4) this.renew();
      if (movable) {
        this.used = unfinished.came.copy(this.slab);
        reader?.moved(this.slab.subarray(0, this.used));
      }
    }
    return this.slab.subarray(this.used);
  }

  /** Gives up the socket's own buffer. Call this method when the socket closes. */
  release(): void {
    growth -= this.size - MIN_SLAB;
    this.size = MIN_SLAB;
    this.slab = NOTHING;
    this.used = 0;
  }

  private grow(): void {
    if (this.size === MAX_SLAB || growth + this.size > MAX_GROWTH) return;
    growth += this.size;
    this.size *= 2;
  }

  private renew(): void {
    this.slab = Buffer.allocUnsafeSlow(this.size);
    this.used = 0;
  }

  /** Returns the bytes of the last read. They are never overwritten afterwards. */
  take(bytes: number, reader?: ReadProgress): Buffer {
    const { slab, used } = this;
    const isSmall = bytes <= MAX_COPIED && reader?.unfinished === undefined;
    this.smallReads = isSmall ? Math.min(QUIET_READS, this.smallReads + 1) : 0;
    if (isSmall || slab === NOTHING) {
      const copy = Buffer.allocUnsafeSlow(bytes);
      (slab === NOTHING ? shared : slab).copy(copy, 0, used, used + bytes);
      return copy;
    }
    this.used += bytes;
    if (this.used === slab.length) this.grow();
    return slab.subarray(used, used + bytes);
  }
}
