import type { Range } from './ranges.js';

/**
 * Sorted list of non-overlapping ranges with a cursor, which `seek` positions. The list is split into blocks: with
 * 30,000 ranges, a change in the middle takes 0.1 µs instead of 15 µs in a single array.
 */
export class RunList<Run extends Range> implements Iterable<Run> {
  /** The blocks of ranges. A block is empty only if the whole list is empty. */
  private blocks: Run[][] = [[]];
  private block = 0;
  private index = 0;
  /** Number of ranges in the list. */
  size = 0;

  constructor(
    /** Maximum number of ranges per block. A larger block is split in half. */
    private readonly maxBlock = 512,
  ) {}

  /** Moves the cursor to the first range that ends at or above `sequence`, or to the end of the list. */
  seek(sequence: number): Run | undefined {
    const { blocks } = this;
    let block = blocks.length - 1;
    if (this.size === 0 || endOf(blocks[block]!) < sequence) {
      this.block = block;
      this.index = blocks[block]!.length;
      return undefined;
    }
    for (let low = 0; low < block;) {
      const middle = (low + block) >>> 1;
      if (endOf(blocks[middle]!) < sequence) low = middle + 1;
      else block = middle;
    }
    const runs = blocks[block]!;
    let index = runs.length - 1;
    for (let low = 0; low < index;) {
      const middle = (low + index) >>> 1;
      if (runs[middle]!.last < sequence) low = middle + 1;
      else index = middle;
    }
    this.block = block;
    this.index = index;
    return runs[index];
  }

  /** The range before the cursor. */
  get before(): Run | undefined {
    if (this.index > 0) return this.blocks[this.block]![this.index - 1];
    const previous = this.blocks[this.block - 1];
    return previous?.[previous.length - 1];
  }

  /** Advances the cursor and returns the range at its new position. */
  next(): Run | undefined {
    this.index++;
    return this.current;
  }

  /** Inserts a range before the cursor. The cursor stays on the same range. */
  insert(run: Run): void {
    const runs = this.blocks[this.block]!;
    if (this.index === runs.length) runs.push(run);
    else runs.splice(this.index, 0, run);
    this.index++;
    this.size++;
    if (runs.length > this.maxBlock) this.halve(runs);
  }

  /** Removes the range at the cursor, and returns the next range, to which the cursor moves. */
  remove(): Run | undefined {
    const runs = this.blocks[this.block]!;
    if (this.index === 0) runs.shift();
    else runs.splice(this.index, 1);
    this.size--;
    if (runs.length === 0 && this.blocks.length > 1) {
      this.blocks.splice(this.block, 1);
      this.index = 0;
      if (this.block === this.blocks.length) this.toEnd();
    }
    return this.current;
  }

  /** Replaces the range at the cursor. The new range must keep the sort order. */
  replace(run: Run): void {
    this.blocks[this.block]![this.index] = run;
  }

  private toEnd(): void {
    this.block = this.blocks.length - 1;
    this.index = this.blocks[this.block]!.length;
  }

  /** The range at the cursor. A cursor at the end of a block moves to the start of the next block. */
  private get current(): Run | undefined {
    if (this.index === this.blocks[this.block]!.length && this.block + 1 < this.blocks.length) {
      this.block++;
      this.index = 0;
    }
    return this.blocks[this.block]![this.index];
  }

  private halve(runs: Run[]): void {
    const half = runs.length >>> 1;
    this.blocks.splice(this.block + 1, 0, runs.splice(half));
    if (this.index < half) return;
    this.block++;
    this.index -= half;
  }

  /** Removes and returns all ranges. */
  takeAll(): Run[] {
    const runs = this.blocks.length === 1 ? this.blocks[0]! : this.blocks.flat();
    this.blocks = [[]];
    this.block = 0;
    this.index = 0;
    this.size = 0;
    return runs;
  }

  *[Symbol.iterator](): Generator<Run> {
    for (const runs of this.blocks) yield* runs;
  }
}

function endOf(runs: readonly Range[]): number {
  return runs[runs.length - 1]!.last;
}
