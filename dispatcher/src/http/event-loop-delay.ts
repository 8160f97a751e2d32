import { type IntervalHistogram, monitorEventLoopDelay } from 'node:perf_hooks';

/** Sampling interval of the event-loop delay, in milliseconds. */
const RESOLUTION = 20;
/** Length of a measurement window, in milliseconds. Reported quantiles cover between one and two windows. */
const WINDOW = 60_000;

export const quantiles = [0.5, 0.99, 1] as const;

/** Measures the event-loop delay, which is how much later than scheduled timers fire. */
export class EventLoopDelay {
  private readonly histogram: IntervalHistogram = monitorEventLoopDelay({ resolution: RESOLUTION });
  private readonly timer: NodeJS.Timeout;
  /** Delay per quantile in the previous window, in seconds. */
  private before: readonly number[] = quantiles.map(() => 0);
  private countBefore = 0;
  private sumBefore = 0;
  private highestSum = 0;

  constructor() {
    this.histogram.enable();
    this.timer = setInterval(() => this.rotateWindow(), WINDOW).unref();
  }

  private rotateWindow(): void {
    this.before = this.current();
    this.countBefore = this.count;
    this.sumBefore = this.sum;
    this.histogram.reset();
  }

  private current(): number[] {
    return quantiles.map((quantile) => seconds(this.histogram.percentile(quantile * 100)));
  }

  /** Delay per quantile in seconds: the maximum of the current and the previous window. */
  get values(): number[] {
    return this.current().map((value, index) => Math.max(value, this.before[index]!));
  }

  get count(): number {
    return this.countBefore + this.histogram.count;
  }

  get sum(): number {
    const { count, mean } = this.histogram;
    // Timers that fire early lower the mean, but the sum of a summary is a counter.
    this.highestSum = Math.max(this.highestSum, this.sumBefore + (count === 0 ? 0 : seconds(mean) * count));
    return this.highestSum;
  }

  close(): void {
    this.histogram.disable();
    clearInterval(this.timer);
  }
}

/** Converts a histogram value to seconds and subtracts the sampling interval, which the histogram includes. */
const seconds = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e9 - RESOLUTION / 1000);
