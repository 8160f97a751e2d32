import { type Range, Ranges } from './ranges.js';

/** Number of ranges above which a block is split. */
const MAX_BLOCK = 1024;

/**
 * A set of integers whose changes stay cheap with millions of ranges, as when scheduled jobs finish in
 * random order. It consists of small blocks, so that a change moves only the entries of one block. Unlike those of a
 * `RunList`, the blocks know their sizes, so counting a backlog does not visit every range.
 */
export class LargeRanges extends Ranges {
  /** In ascending order, and never empty. */
  private readonly blocks: Ranges[] = [];

  override get length(): number {
    return this.blocks.reduce((sum, { length }) => sum + length, 0);
  }

  override head(max?: number): Range | undefined {
    return this.blocks[0]?.head(max);
  }

  override get last(): number | undefined {
    return this.blocks.at(-1)?.last;
  }

  /** Returns the index of the first block that ends at or above `value`. */
  private blockOf(value: number): number {
    const { blocks } = this;
    let low = 0;
    let high = blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (blocks[middle]!.last! < value) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  override has(value: number): boolean {
    return this.blocks[this.blockOf(value)]?.has(value) === true;
  }

  /** Returns the range that contains `value`, if any. */
  override rangeOf(value: number): Range | undefined {
    return this.blocks[this.blockOf(value)]?.rangeOf(value);
  }

  override add(first: number, last: number): void {
    const { blocks } = this;
    if (blocks.length === 0) blocks.push(new Ranges());
    const index = this.size === 0 ? 0 : Math.min(blocks.length - 1, this.blockOf(first - 1));
    const block = blocks[index]!;
    let end = last;
    // A range belongs to one block, so it absorbs the ranges of later blocks that it touches.
    if (index + 1 < blocks.length && blocks[index + 1]!.head()!.first <= last + 1) {
      end = this.rangeOf(last + 1)?.last ?? last;
      this.removeFrom(index + 1, first, end);
    }
    this.size -= block.size;
    block.add(first, end);
    this.size += block.size;
    if (block.length > MAX_BLOCK) this.split(index);
  }

  /** Removes all integers from `first` to `last` from the set. */
  override remove(first: number, last: number): void {
    const index = this.blockOf(first);
    this.removeFrom(index, first, last);
    if ((this.blocks[index]?.length ?? 0) > MAX_BLOCK) this.split(index);
  }

  private removeFrom(from: number, first: number, last: number): void {
    const { blocks } = this;
    for (let index = from; index < blocks.length && blocks[index]!.head()!.first <= last;) {
      const block = blocks[index]!;
      this.size -= block.size;
      block.remove(first, last);
      this.size += block.size;
      if (block.size === 0) blocks.splice(index, 1);
      else index++;
    }
  }

  private split(index: number): void {
    const block = this.blocks[index]!;
    const upper = new Ranges();
    for (const { first, last } of [...block].slice(block.length >> 1)) upper.add(first, last);
    block.remove(upper.head()!.first, upper.last!);
    this.blocks.splice(index + 1, 0, upper);
  }

  /** Counts the members of the set between `first` and `last`, inclusive. */
  override countIn(first: number, last: number): number {
    const { blocks } = this;
    let count = 0;
    for (let index = this.blockOf(first); index < blocks.length; index++) {
      const block = blocks[index]!;
      const isWithin = block.last! <= last && block.head()!.first >= first;
      count += isWithin ? block.size : block.countIn(first, last);
      if (block.last! >= last) break;
    }
    return count;
  }

  /** Yields the ranges of the set that overlap the given range, without truncating them. */
  override *overlapping(first: number, last: number): Generator<Range> {
    const { blocks } = this;
    for (let index = this.blockOf(first); index < blocks.length; index++) {
      yield* blocks[index]!.overlapping(first, last);
      if (blocks[index]!.last! >= last) break;
    }
  }

  /** Yields the parts of the given range that are not in the set. */
  override *holes(first: number, last: number): Generator<Range> {
    let next = first;
    for (const range of this.overlapping(first, last)) {
      if (range.first > next) yield { first: next, last: range.first - 1 };
      next = range.last + 1;
    }
    if (next <= last) yield { first: next, last };
  }

  override *[Symbol.iterator](): Generator<Range> {
    for (const block of this.blocks) yield* block;
  }
}
