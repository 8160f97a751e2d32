/** The heap is rebuilt to remove stale entries when its length exceeds `2 * validEntries + MAX_STALE`. */
const MAX_STALE = 1024;

/** Min-heap of delayed messages, ordered by due time. Uses typed arrays, so a million entries take 16 MB. */
export class DueIndex {
  private dues = new Float64Array(16);
  private sequences = new Float64Array(16);
  private length = 0;

  constructor(
    /** Returns whether a message is still delayed until `due`. Heap entries that fail this check are stale. */
    private readonly isDelayed: (sequence: number, due: number) => boolean,
  ) {}

  get memoryBytes(): number {
    return this.dues.byteLength + this.sequences.byteLength;
  }

  /** Adds a message to the heap. `delayed` is the total number of delayed messages, including this one. */
  add(sequence: number, due: number, delayed: number): void {
    if (this.length > 2 * delayed + MAX_STALE) this.rebuild();
    if (this.length === this.dues.length) this.grow();
    let index = this.length++;
    while (index > 0) {
      const parent = (index - 1) >>> 1;
      if (this.dues[parent]! <= due) break;
      this.dues[index] = this.dues[parent]!;
      this.sequences[index] = this.sequences[parent]!;
      index = parent;
    }
    this.dues[index] = due;
    this.sequences[index] = sequence;
  }

  private grow(): void {
    const { dues, sequences } = this;
    this.dues = new Float64Array(2 * this.length);
    this.sequences = new Float64Array(2 * this.length);
    this.dues.set(dues);
    this.sequences.set(sequences);
  }

  /** Due time of the earliest delayed message. */
  get earliest(): number | undefined {
    while (this.length > 0) {
      if (this.isDelayed(this.sequences[0]!, this.dues[0]!)) return this.dues[0];
      this.removeFirst();
    }
    return undefined;
  }

  /** Removes and returns the earliest message that is due at `now`, if any. */
  take(now: number): number | undefined {
    const { earliest } = this;
    if (earliest === undefined || earliest > now) return undefined;
    const sequence = this.sequences[0];
    this.removeFirst();
    return sequence;
  }

  /** Returns up to `max` messages that are due at `time`, the earliest first, without removing them. */
  peek(time: number, max: number): number[] {
    const { dues, sequences } = this;
    const found = new Set<number>();
    // A second heap orders the positions whose parents have been visited.
    const frontier = new DueIndex(() => true);
    const reach = (index: number) => index < this.length && frontier.add(index, dues[index]!, Number.POSITIVE_INFINITY);
    reach(0);
    for (let visited = 0; visited < max; visited++) {
      const index = frontier.take(time);
      if (index === undefined) break;
      if (this.isDelayed(sequences[index]!, dues[index]!)) found.add(sequences[index]!);
      reach(2 * index + 1);
      reach(2 * index + 2);
    }
    return [...found];
  }

  private removeFirst(): void {
    const last = --this.length;
    if (last > 0) this.siftDown(0, this.dues[last]!, this.sequences[last]!);
  }

  /** Places an entry at index `from` and sifts it down to restore the heap order. */
  private siftDown(from: number, due: number, sequence: number): void {
    const { dues, sequences, length } = this;
    let index = from;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= length) break;
      if (child + 1 < length && dues[child + 1]! < dues[child]!) child++;
      if (dues[child]! >= due) break;
      dues[index] = dues[child]!;
      sequences[index] = sequences[child]!;
      index = child;
    }
    dues[index] = due;
    sequences[index] = sequence;
  }

  private rebuild(): void {
    const { dues, sequences } = this;
    let kept = 0;
    for (let index = 0; index < this.length; index++) {
      if (!this.isDelayed(sequences[index]!, dues[index]!)) continue;
      dues[kept] = dues[index]!;
      sequences[kept++] = sequences[index]!;
    }
    this.length = kept;
    for (let index = (kept >>> 1) - 1; index >= 0; index--) this.siftDown(index, dues[index]!, sequences[index]!);
  }
}
