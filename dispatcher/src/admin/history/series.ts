import type { Metric, Metrics, Sample } from './metrics.js';

/** Number of points at each resolution. */
const POINTS = 720;
/** Interval between samples, in milliseconds. The fine resolution covers one hour, and the coarse one a day. */
export const FINE_STEP = 5000;
export const COARSE_STEP = 120_000;
export const FINE_RANGE = POINTS * FINE_STEP;
export const MAX_RANGE = POINTS * COARSE_STEP;

/** The latest points of several metrics at one resolution. Point number n covers the time from n × `step`. */
class Ring {
  private readonly values: Float32Array;
  private newest = Number.NEGATIVE_INFINITY;
  /** Number of samples in the newest point. */
  private samples = 0;

  constructor(
    private readonly step: number,
    private readonly metrics: Metrics,
    private readonly names: readonly string[],
  ) {
    this.values = new Float32Array(POINTS * names.length);
  }

  add(date: number, sample: Sample): void {
    const point = Math.floor(date / this.step);
    if (point !== this.newest) this.advance(point);
    const { values, names, metrics } = this;
    const weight = 1 / ++this.samples;
    names.forEach((name, index) => {
      const at = index * POINTS + (point % POINTS);
      const [before, value] = [values[at]!, sample[name as Metric]];
      if (value === undefined) return;
      if (Number.isNaN(before)) values[at] = value;
      else values[at] = metrics[name] === 'peak' ? Math.max(before, value) : before + (value - before) * weight;
    });
  }

  /** Clears the points between the newest one and `point`. The system clock can also be set back. */
  private advance(point: number): void {
    const first = Math.min(point, this.newest + 1);
    const count = Math.min(POINTS, Math.max(point, this.newest) - first + 1);
    for (let offset = 0; offset < count; offset++) {
      const place = count === POINTS ? offset : (first + offset) % POINTS;
      for (let at = place; at < this.values.length; at += POINTS) this.values[at] = Number.NaN;
    }
    this.newest = point;
    this.samples = 0;
  }

  read(name: string, first: number, last: number): (number | null)[] {
    const start = this.names.indexOf(name) * POINTS;
    return Array.from({ length: last - first + 1 }, (_, index) => {
      const point = first + index;
      const isKept = point <= this.newest && point > this.newest - POINTS;
      const value = isKept ? this.values[start + (point % POINTS)]! : Number.NaN;
      return Number.isNaN(value) ? null : Math.round(value * 100) / 100;
    });
  }
}

/** The history of one object: the last hour at the fine resolution and the last day at the coarse one. */
export class Series {
  readonly names: readonly string[];
  private readonly fine: Ring;
  private readonly coarse: Ring;

  constructor(metrics: Metrics) {
    this.names = Object.keys(metrics);
    this.fine = new Ring(FINE_STEP, metrics, this.names);
    this.coarse = new Ring(COARSE_STEP, metrics, this.names);
  }

  add(date: number, sample: Sample): void {
    this.fine.add(date, sample);
    this.coarse.add(date, sample);
  }

  /** Returns the points from number `first` to `last`, with null where nothing was recorded. */
  read(name: string, step: number, first: number, last: number): (number | null)[] {
    return (step === FINE_STEP ? this.fine : this.coarse).read(name, first, last);
  }
}
