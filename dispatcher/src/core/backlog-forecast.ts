import { Fifo } from '@trunkline/proto/internal';

/** The duration of a call is this quantile of the last `SAMPLES`, of which there must be `MIN_SAMPLES`. */
const QUANTILE = 0.9;
const SAMPLES = 32;
const MIN_SAMPLES = 8;
/** The share of the callers' timeout that a call may take in the queue and after it. */
const MARGIN = 0.95;

/**
 * Predicts whether an overloaded queue can return to FIFO order without timeouts. Waiting for an empty queue is not
 * enough: a fixed pool of workers never empties it, and each new call would overtake one that then times out.
 */
export class BacklogForecast {
  /** The times of the last starts. */
  private readonly starts = new Fifo<number>();
  private readonly durations: number[] = [];
  /** The longest wait after which a call still finishes in time, in ms. */
  private maxWait = 0;

  /**
   * @param timeout The time after which callers have left, in ms.
   * @param orderedSince The time since which no call has been overtaken.
   */
  constructor(
    private readonly timeout: number,
    private orderedSince: number,
  ) {}

  /** @param overtakes Whether an older call keeps waiting. */
  started(now: number, backlog: number, overtakes: boolean): void {
    const { starts } = this;
    starts.push(now);
    while (starts.size > 2 * backlog + SAMPLES) starts.shift();
    if (overtakes || this.tolerableWait(now, backlog) === 0) this.orderedSince = now;
  }

  /** Records the time from the start of a call to its answer, in ms. */
  finished(duration: number): void {
    const { durations } = this;
    if (durations.push(duration) > SAMPLES) durations.shift();
    if (durations.length < MIN_SAMPLES) return;
    const sorted = [...durations].sort((a, b) => a - b);
    this.maxWait = Math.max(0, this.timeout * MARGIN - sorted[Math.floor(sorted.length * QUANTILE)]!);
  }

  /** Returns the wait after which a call still finishes in time, or 0 if the whole backlog cannot start within it. */
  tolerableWait(now: number, backlog: number): number {
    const { starts, maxWait } = this;
    const count = Math.max(1, backlog);
    return count <= starts.size && now - starts.at(starts.size - count)! <= maxWait ? maxWait : 0;
  }

  /** Whether the order of arrival has served every call for the length of a timeout. */
  isOver(now: number): boolean {
    return now - this.orderedSince > this.timeout;
  }
}
