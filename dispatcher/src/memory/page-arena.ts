import { Timer, type Timers } from '@trunkline/proto/internal';

const SLAB_BYTES = 4 * 1024 * 1024;
/** Maximum number of slabs compacted or returned to the operating system at once, which takes about 10 ms. */
const SLABS_PER_SLICE = 6;
/** Delay before unused slabs are returned to the operating system, in milliseconds. Meanwhile they can be reused. */
const RELEASE_DELAY = 200;

/** Allocates memory pages from the operating system. `resize(0)` returns them immediately. */
const allocatePages = (bytes: number): ArrayBuffer => new ArrayBuffer(bytes, { maxByteLength: bytes });

/** The location of stored bytes within a slab of memory. The location changes when the slab is compacted. */
export interface PageBlock {
  readonly length: number;
  slab: Slab | undefined;
  offset: number;
}

class Slab {
  readonly bytes: Uint8Array;
  /** Blocks that were written to this slab, including those that have since been freed. */
  blocks: PageBlock[] = [];
  written = 0;
  live = 0;

  constructor(readonly buffer: ArrayBuffer) {
    this.bytes = new Uint8Array(buffer, 0, buffer.byteLength);
  }
}

/**
 * Allocator for the backlog of in-memory queues, whose memory can be returned to the operating system. Ordinary buffers
 * come from `malloc`, which keeps freed memory in the process. Callers get copies instead of views, because views of
 * resizable buffers slow down the code that reads them.
 */
export class PageArena {
  private current: Slab | undefined = undefined;
  /** Slabs that are more than half freed. Compacting them keeps a few old messages from holding much memory. */
  private readonly sparse = new Set<Slab>();
  private readonly unused: Slab[] = [];
  private readonly timer = new Timer({ onTimer: () => this.tidy() });
  private closed = false;

  constructor(
    private readonly account: { add(bytes: number): void },
    private readonly timers: Timers,
  ) {}

  /** Total size of the unused slabs that have not been returned to the operating system yet, in bytes. */
  get releasable(): number {
    return this.unused.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  /** Stores a copy of the bytes and returns its location. */
  store(bytes: Uint8Array): PageBlock {
    const block: PageBlock = { length: bytes.length, slab: undefined, offset: 0 };
    this.write(block, bytes);
    return block;
  }

  /** Copies a block to offset `at` of `target`. */
  read({ slab, offset, length }: PageBlock, target: Uint8Array, at: number): void {
    target.set(slab!.bytes.subarray(offset, offset + length), at);
  }

  free(block: PageBlock): void {
    const slab = block.slab!;
    block.slab = undefined;
    slab.live -= block.length;
    this.review(slab);
  }

  private write(block: PageBlock, bytes: Uint8Array): void {
    const slab = this.slabFor(bytes.length);
    slab.bytes.set(bytes, slab.written);
    slab.blocks.push(block);
    block.slab = slab;
    block.offset = slab.written;
    slab.written += bytes.length;
    slab.live += bytes.length;
    this.account.add(bytes.length);
  }

  private slabFor(bytes: number): Slab {
    if (bytes > SLAB_BYTES / 2) return this.allocate(bytes);
    const before = this.current;
    if (before !== undefined && before.written + bytes <= SLAB_BYTES) return before;
    this.current = this.allocate(SLAB_BYTES);
    if (before !== undefined) this.review(before);
    return this.current;
  }

  private allocate(bytes: number): Slab {
    const canReuse = bytes === SLAB_BYTES && this.unused.at(-1)?.bytes.length === bytes;
    return canReuse ? this.unused.pop()! : new Slab(allocatePages(bytes));
  }

  private review(slab: Slab): void {
    if (slab.live === 0) this.retire(slab);
    else if (slab.live < slab.written / 2 && slab !== this.current) this.sparse.add(slab);
    else return;
    if (!this.timer.active && !this.closed) this.timers.start(this.timer, RELEASE_DELAY);
  }

  private retire(slab: Slab): void {
    if (slab === this.current) this.current = undefined;
    this.sparse.delete(slab);
    this.account.add(-slab.written);
    slab.written = 0;
    slab.live = 0;
    slab.blocks = [];
    this.unused.push(slab);
  }

  private tidy(): void {
    for (let left = SLABS_PER_SLICE; left > 0; left--) {
      const [slab] = this.sparse;
      if (slab !== undefined) this.compact(slab);
      else this.unused.pop()?.buffer.resize(0);
    }
    if (this.sparse.size + this.unused.length > 0) this.timers.start(this.timer, 0);
  }

  private compact(slab: Slab): void {
    for (const block of slab.blocks) {
      if (block.slab === slab) this.write(block, slab.bytes.subarray(block.offset, block.offset + block.length));
    }
    this.retire(slab);
  }

  close(): void {
    this.closed = true;
    this.timers.stop(this.timer);
  }
}
