/** Entries that are out of date are taken out when there are more than so many beside the valid ones. */
const SPARE = 1024;

/** Delayed messages in a heap by the time at which they are due. A million of them are 16 MB and no object each. */
export class DueIndex {
  private dues = new Float64Array(16);
  private sequences = new Float64Array(16);
  private length = 0;

  constructor(
    /** Whether a message still is delayed until that time. Entries of others are out of date. */
    private readonly isDelayed: (sequence: number, due: number) => boolean,
  ) {}

  /** `delayed`: how many messages are delayed, this one counted. */
  add(sequence: number, due: number, delayed: number): void {
    if (this.length > 2 * delayed + SPARE) this.tidy();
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

  /** When the next message is due. */
  get earliest(): number | undefined {
    while (this.length > 0) {
      if (this.isDelayed(this.sequences[0]!, this.dues[0]!)) return this.dues[0];
      this.removeFirst();
    }
    return undefined;
  }

  /** Removes and returns the next message that is due at `now`. */
  take(now: number): number | undefined {
    const { earliest } = this;
    if (earliest === undefined || earliest > now) return undefined;
    const sequence = this.sequences[0];
    this.removeFirst();
    return sequence;
  }

  private removeFirst(): void {
    const last = --this.length;
    if (last > 0) this.sink(0, this.dues[last]!, this.sequences[last]!);
  }

  /** Puts an entry at `from`, or below it where its place is. */
  private sink(from: number, due: number, sequence: number): void {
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

  private tidy(): void {
    const { dues, sequences } = this;
    let kept = 0;
    for (let index = 0; index < this.length; index++) {
      if (!this.isDelayed(sequences[index]!, dues[index]!)) continue;
      dues[kept] = dues[index]!;
      sequences[kept++] = sequences[index]!;
    }
    this.length = kept;
    for (let index = (kept >>> 1) - 1; index >= 0; index--) this.sink(index, dues[index]!, sequences[index]!);
  }
}
