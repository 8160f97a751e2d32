/** An inclusive range of sequence numbers. */
export interface Range {
  readonly first: number;
  readonly last: number;
}

/** A set of integers, stored as sorted ranges that are neither overlapping nor adjacent. */
export class Ranges {
  private readonly starts: number[] = [];
  private readonly ends: number[] = [];
  /** Number of integers in the set. */
  size = 0;

  /** Number of ranges in the set. */
  get length(): number {
    return this.starts.length;
  }

  get last(): number | undefined {
    return this.ends[this.ends.length - 1];
  }

  /** Returns the index of the first range that ends at or above `value`. */
  private find(value: number): number {
    const { ends } = this;
    let high = ends.length;
    if (high === 0 || ends[high - 1]! < value) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (ends[middle]! < value) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  has(value: number): boolean {
    const index = this.find(value);
    return index < this.starts.length && this.starts[index]! <= value;
  }

  /** Returns the range that contains `value`, if any. */
  rangeOf(value: number): Range | undefined {
    const index = this.find(value);
    if (index === this.starts.length || this.starts[index]! > value) return undefined;
    return { first: this.starts[index]!, last: this.ends[index]! };
  }

  add(first: number, last: number): void {
    const { starts, ends } = this;
    const from = this.find(first - 1);
    let to = from;
    let start = first;
    let end = last;
    while (to < starts.length && starts[to]! <= last + 1) {
      start = Math.min(start, starts[to]!);
      end = Math.max(end, ends[to]!);
      this.size -= ends[to]! - starts[to]! + 1;
      to++;
    }
    this.size += end - start + 1;
    if (to === from + 1) {
      starts[from] = start;
      ends[from] = end;
    } else if (from === starts.length) {
      starts.push(start);
      ends.push(end);
    } else {
      starts.splice(from, to - from, start);
      ends.splice(from, to - from, end);
    }
  }

  /** Removes all integers from `first` to `last` from the set. */
  remove(first: number, last: number): void {
    const { starts, ends } = this;
    const from = this.find(first);
    let to = from;
    let left: number | undefined;
    let right: number | undefined;
    for (; to < starts.length && starts[to]! <= last; to++) {
      if (starts[to]! < first) left = starts[to]!;
      if (ends[to]! > last) right = ends[to]!;
      this.size -= Math.min(last, ends[to]!) - Math.max(first, starts[to]!) + 1;
    }
    if (to === from) return;
    const keptStarts: number[] = [];
    const keptEnds: number[] = [];
    if (left !== undefined) {
      keptStarts.push(left);
      keptEnds.push(first - 1);
    }
    if (right !== undefined) {
      keptStarts.push(last + 1);
      keptEnds.push(right);
    }
    starts.splice(from, to - from, ...keptStarts);
    ends.splice(from, to - from, ...keptEnds);
  }

  /** Returns the lowest range, truncated to at most `max` integers. */
  head(max = Number.MAX_SAFE_INTEGER): Range | undefined {
    const first = this.starts[0];
    return first === undefined ? undefined : { first, last: Math.min(this.ends[0]!, first + max - 1) };
  }

  /** Counts the members of the set between `first` and `last`, inclusive. */
  countIn(first: number, last: number): number {
    let count = 0;
    for (let index = this.find(first); index < this.starts.length && this.starts[index]! <= last; index++) {
      count += Math.min(last, this.ends[index]!) - Math.max(first, this.starts[index]!) + 1;
    }
    return count;
  }

  /** Yields the ranges of the set that overlap the given range, without truncating them. */
  *overlapping(first: number, last: number): Generator<Range> {
    for (let index = this.find(first); index < this.starts.length && this.starts[index]! <= last; index++) {
      yield { first: this.starts[index]!, last: this.ends[index]! };
    }
  }

  /** Yields the parts of the given range that are not in the set. */
  *holes(first: number, last: number): Generator<Range> {
    let next = first;
    for (let index = this.find(first); index < this.starts.length && this.starts[index]! <= last; index++) {
      if (this.starts[index]! > next) yield { first: next, last: this.starts[index]! - 1 };
      next = this.ends[index]! + 1;
    }
    if (next <= last) yield { first: next, last };
  }

  *[Symbol.iterator](): Generator<Range> {
    for (let index = 0; index < this.starts.length; index++) {
      yield { first: this.starts[index]!, last: this.ends[index]! };
    }
  }

  addAll(other: Ranges): void {
    for (const { first, last } of other) this.add(first, last);
  }
}
