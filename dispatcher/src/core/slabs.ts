/** Allocates buffers that may be uninitialized. */
export interface Allocator {
  allocate(bytes: number): Uint8Array;
}

/** A reference-counted buffer that holds the responses waiting for a stalled subscriber. */
export class Slab {
  used = 0;
  private waiting = 0;

  constructor(
    readonly bytes: Uint8Array,
    private readonly slabs: Slabs,
  ) {}

  enter(): void {
    this.waiting++;
  }

  leave(): void {
    if (--this.waiting === 0) this.slabs.free(this);
  }
}

/**
 * Pool of reusable buffers for responses that wait for a stalled subscriber and will probably be dropped. Without the
 * pool, the received batches would survive into V8's old generation and trigger several full collections per second,
 * adding 15 ns to every delivery to other subscribers.
 */
export class Slabs {
  private current: Slab | undefined = undefined;
  /** Empty buffers. The pool never grows beyond the peak number of buffers in use. */
  private readonly spare: Slab[] = [];

  constructor(
    private readonly memory: Allocator,
    /** Default size of a pooled buffer, in bytes. A batch that does not fit gets a larger buffer. */
    private readonly size: number,
  ) {}

  /** Returns a pooled buffer with at least `bytes` of free space. */
  take(bytes: number): Slab {
    const { current } = this;
    if (current !== undefined && bytes <= current.bytes.length - current.used) return current;
    const spare = this.spare.pop();
    const fits = spare !== undefined && bytes <= spare.bytes.length;
    this.current = fits ? spare : new Slab(this.memory.allocate(Math.max(bytes, this.size)), this);
    return this.current;
  }

  /** Returns a buffer to the pool after its last response has been removed. */
  free(slab: Slab): void {
    slab.used = 0;
    if (slab !== this.current) this.spare.push(slab);
  }
}
