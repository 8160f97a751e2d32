const MAX_ANSWERS = 1024;
/** Late answers are negligible if their mean size is below this fraction of that of all answers. */
const SMALL = 1 / 8;

/** Estimates the sizes of a session's last answers, from the bytes that it was sent between the ends of their calls. */
export class AnswerSizes {
  /** By request ID. The map is replaced when it is full, which is cheaper than removing its oldest entries. */
  private newer = new Map<number, number>();
  private older = new Map<number, number>();
  private total: number | undefined = undefined;
  private readonly all = { count: 0, bytes: 0 };
  private readonly late = { count: 0, bytes: 0 };

  /** @param total The bytes that the session has sent or buffered so far. */
  add(request: number, total: number): void {
    const bytes = Math.max(0, total - (this.total ?? total));
    this.total = total;
    if (this.newer.size === MAX_ANSWERS) [this.older, this.newer] = [this.newer, new Map()];
    this.newer.set(request, bytes);
    this.all.count++;
    this.all.bytes += bytes;
  }

  countLate(request: number): void {
    const bytes = this.newer.get(request) ?? this.older.get(request);
    if (bytes === undefined) return;
    this.late.count++;
    this.late.bytes += bytes;
  }

  /** Whether the link may be carrying large answers in time, while only small ones are late behind them. */
  get mayLateOnesBeSmall(): boolean {
    const { all, late } = this;
    // The first late answers have ended before the measurement began. At a high rate, all are forgotten by then.
    if (late.count === 0) return this.older.size === 0;
    return late.bytes * all.count < SMALL * all.bytes * late.count;
  }

  /** Halves the weight of the answers so far. */
  decay(): void {
    for (const sum of [this.all, this.late]) {
      sum.count /= 2;
      sum.bytes /= 2;
    }
  }
}
