import { Buffer } from 'node:buffer';

/**
 * Sizes of the slabs that a socket reads into, bytes: the first one, doubled whenever one read fills a slab, up to the
 * last.
 */
const MIN_SLAB = 64 * 1024;
const MAX_SLAB = 512 * 1024;
/** Up to so many bytes are copied out of the slab, so that whoever keeps a message of a slow stream keeps no slab. */
const MAX_COPIED = 16 * 1024;

/** What the decoder of received bytes has not finished. */
interface ReadProgress {
  /** The message in which the last bytes ended: what came of it, and what is missing, bytes. */
  readonly unfinished: { readonly came: Buffer; readonly missing: number } | undefined;
  /** The bytes that came of it are moved to `place`. */
  moved(place: Buffer): void;
}

/**
 * Where a socket reads to: many batches with one call of the system, and each of them in one piece, in whichever of
 * several reads it comes. Left to itself, Node reads 64 KiB at a time, and a longer batch has to be put together.
 */
export class ReadBuffer {
  private size = MIN_SLAB;
  private slab = Buffer.alloc(0);
  private used = 0;

  /** The place for what is read next. @param reader reads everything before; undefined: nothing was read yet */
  next(reader?: ReadProgress): Uint8Array {
    const { size } = this;
    const unfinished = reader?.unfinished;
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

  private renew(): void {
    this.slab = Buffer.allocUnsafeSlow(this.size);
    this.used = 0;
  }

  /** The bytes that were read there, which nobody writes from now on. */
  take(bytes: number, reader?: ReadProgress): Buffer {
    const { slab, used } = this;
    if (bytes <= MAX_COPIED && reader?.unfinished === undefined) {
      const copy = Buffer.allocUnsafeSlow(bytes);
      slab.copy(copy, 0, used, used + bytes);
      return copy;
    }
    this.used += bytes;
    if (this.used === slab.length) this.size = Math.min(MAX_SLAB, this.size * 2);
    return slab.subarray(used, used + bytes);
  }
}
