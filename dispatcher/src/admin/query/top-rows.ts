import type { Random } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';

/** Compares two rows by index. Must never return 0 for different rows. */
export type CompareRows = (a: number, b: number) => number;

/** Selects the first `count` rows in sort order, using a max-heap. */
export class TopRows {
  private readonly heap: number[] = [];

  constructor(
    private readonly count: number,
    private readonly compare: CompareRows,
  ) {}

  /** The selected row that sorts last. */
  get last(): number {
    return this.heap[0]!;
  }

  /** Restores the heap order after the caller has replaced the row at the root of the heap. */
  lastChanged(): void {
    this.siftDown(0);
  }

  offer(row: number): void {
    const { heap } = this;
    if (heap.length < this.count) {
      heap.push(row);
      this.siftUp(heap.length - 1);
    } else if (this.compare(row, heap[0]!) < 0) {
      heap[0] = row;
      this.siftDown(0);
    }
  }

  private siftUp(from: number): void {
    const { heap } = this;
    for (let at = from; at > 0;) {
      const parent = (at - 1) >> 1;
      if (this.compare(heap[at]!, heap[parent]!) <= 0) return;
      this.swap(at, parent);
      at = parent;
    }
  }

  private siftDown(from: number): void {
    const { heap } = this;
    for (let at = from; ;) {
      const child = 2 * at + 1;
      let last = at;
      if (child < heap.length && this.compare(heap[child]!, heap[last]!) > 0) last = child;
      if (child + 1 < heap.length && this.compare(heap[child + 1]!, heap[last]!) > 0) last = child + 1;
      if (last === at) return;
      this.swap(at, last);
      at = last;
    }
  }

  private swap(a: number, b: number): void {
    const { heap } = this;
    const row = heap[a]!;
    heap[a] = heap[b]!;
    heap[b] = row;
  }

  /** Empties the heap and returns the rows in sort order. */
  async sorted(core: Core): Promise<number[]> {
    const { heap } = this;
    const rows = new Array<number>(heap.length);
    await core.background.each([...rows.keys()].reverse().values(), (place) => {
      rows[place] = heap[0]!;
      const last = heap.pop()!;
      if (heap.length > 0) heap[0] = last;
      this.siftDown(0);
      return undefined;
    });
    return rows;
  }
}

/** Returns the rows at sorted positions `from` to `to` (exclusive), without sorting the preceding rows. */
export async function rowsAt(
  core: Core,
  size: number,
  compare: CompareRows,
  from: number,
  to: number,
): Promise<number[]> {
  if (from >= size) return [];
  const rows = new Uint32Array(size);
  for (let row = 0; row < size; row++) rows[row] = row;
  const { random } = core.context;
  const nothing = () => undefined;
  await core.background.each(quickselect(rows, compare, random, 0, from), nothing);
  if (to < size) await core.background.each(quickselect(rows, compare, random, from, to), nothing);
  const found = rows.subarray(from, to);
  const first = new TopRows(found.length, compare);
  await core.background.each(found.values(), (row) => {
    first.offer(row);
    return undefined;
  });
  return first.sorted(core);
}

/** Number of comparisons after which the selection yields, so that other work can run. */
const STEP = 32;

/**
 * Quickselect: moves the correct row to index `place`, with smaller rows before and larger rows after. Rows before
 * `low` are not moved.
 */
function* quickselect(
  rows: Uint32Array,
  compare: CompareRows,
  random: Random,
  low: number,
  place: number,
): Generator<undefined> {
  const swap = (a: number, b: number) => {
    const row = rows[a]!;
    rows[a] = rows[b]!;
    rows[b] = row;
  };
  for (let first = low, end = rows.length; end - first > 1;) {
    const last = end - 1;
    swap(first + Math.floor(random.next() * (end - first)), last);
    const pivot = rows[last]!;
    let border = first;
    for (let at = first; at < last; at++) {
      if (compare(rows[at]!, pivot) < 0) swap(at, border++);
      if (at % STEP === 0) yield;
    }
    swap(border, last);
    if (border === place) return;
    if (border < place) first = border + 1;
    else end = border;
  }
}
