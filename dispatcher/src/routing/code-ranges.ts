// Lookups in lists of disjoint ranges of service codes, which are in ascending order.

export interface CodeRange {
  readonly from: number;
  readonly to: number;
}

/** Yields the parts of ascending, disjoint ranges that lie within another range. */
export function* within<Range extends CodeRange>(ranges: readonly Range[], { from, to }: CodeRange): Generator<Range> {
  for (let index = firstFrom(ranges, from); index < ranges.length && ranges[index]!.from <= to; index++) {
    const range = ranges[index]!;
    yield { ...range, from: Math.max(from, range.from), to: Math.min(to, range.to) };
  }
}

/** Returns the index of the first range that ends at or after `code`. */
function firstFrom(ranges: readonly CodeRange[], code: number): number {
  let low = 0;
  let high = ranges.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (ranges[middle]!.to < code) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function rangeAt<Range extends CodeRange>(ranges: readonly Range[], code: number): Range | undefined {
  const range = ranges[firstFrom(ranges, code)];
  return range !== undefined && range.from <= code ? range : undefined;
}

/** Like `within`, for several lists. Each code comes from the first list that has it. */
export function* overlaid<Range extends CodeRange>(
  [first, ...others]: readonly (readonly Range[])[],
  { from, to }: CodeRange,
): Generator<Range> {
  if (first === undefined || from > to) return;
  let next = from;
  for (const range of within(first, { from, to })) {
    yield* overlaid(others, { from: next, to: range.from - 1 });
    yield range;
    next = range.to + 1;
  }
  yield* overlaid(others, { from: next, to });
}
