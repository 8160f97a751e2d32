const BITS = 5;
const BLOCK_SIZE = 1 << BITS;
const MASK = BLOCK_SIZE - 1;

/** Holds the values of a block of consecutive IDs. */
class Block<T extends object> {
  readonly items: (T | undefined)[] = new Array<T | undefined>(BLOCK_SIZE).fill(undefined);
  count = 0;
}

/**
 * A map for hundreds of thousands of mostly consecutive u32 IDs. Each block of 32 IDs shares one Map entry, which keeps
 * the Map small enough for the CPU cache. Sparse IDs cost a block each. Iteration visits the blocks in creation order.
 * @internal
 */
export class IdMap<T extends object> {
  private readonly blocks = new Map<number, Block<T>>();
  size = 0;
  /** Caches the most recently used block, because consecutive IDs are usually accessed together. */
  private last: Block<T> | undefined = undefined;
  private lastIndex = -1;
  /** The block that became empty last. It is kept, because one request at a time would otherwise create a block each. */
  private emptied = -1;

  get(id: number): T | undefined {
    return this.block(id >>> BITS)?.items[id & MASK];
  }

  has(id: number): boolean {
    return this.get(id) !== undefined;
  }

  private block(index: number): Block<T> | undefined {
    if (index === this.lastIndex) return this.last;
    const block = this.blocks.get(index);
    if (block !== undefined) {
      this.last = block;
      this.lastIndex = index;
    }
    return block;
  }

  set(id: number, value: T): void {
    const index = id >>> BITS;
    let block = this.block(index);
    if (block === undefined) {
      block = new Block();
      this.blocks.set(index, block);
      this.last = block;
      this.lastIndex = index;
    }
    const place = id & MASK;
    if (block.items[place] === undefined) {
      block.count++;
      this.size++;
    }
    block.items[place] = value;
  }

  delete(id: number): boolean {
    const index = id >>> BITS;
    const block = this.block(index);
    const place = id & MASK;
    if (block === undefined || block.items[place] === undefined) return false;
    block.items[place] = undefined;
    this.size--;
    if (--block.count === 0 && index !== this.emptied) {
      if (this.blocks.get(this.emptied)?.count === 0) this.blocks.delete(this.emptied);
      this.emptied = index;
    }
    return true;
  }

  clear(): void {
    this.blocks.clear();
    this.size = 0;
    this.last = undefined;
    this.lastIndex = -1;
  }

  *values(): Generator<T> {
    // In a generator, `for…of` would allocate an object for each of a block's places, of which most may be empty.
    for (const { items } of this.blocks.values())
      for (let place = 0; place < items.length; place++) if (items[place] !== undefined) yield items[place]!;
  }
}
