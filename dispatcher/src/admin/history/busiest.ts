import type { Metrics, Sample } from './metrics.js';
import { Series } from './series.js';

/** @limit Services, and queues, with a history | {count} each | The least busy loses its history. */
export const MAX_RECORDED = 100;
/** Factor by which an object's activity decays per sample. Activity halves in about ten minutes. */
const DECAY = 0.994;
/** Number of samples for which an object that an operator has asked about keeps its history: ten minutes. */
const PINNED_SAMPLES = 120;

interface Recorded {
  readonly series: Series;
  activity: number;
  pinnedUntil: number;
}

/** Keeps a history for the busiest objects of one kind, and for those that an operator is looking at. */
export class Busiest {
  private readonly recorded = new Map<string, Recorded>();
  private samples = 0;
  /** The object that the next candidate has to beat. Found once per replacement. */
  private weakest: [string, Recorded] | undefined = undefined;

  constructor(private readonly metrics: Metrics) {}

  /** Starts a round of samples. */
  begin(): void {
    this.samples++;
    for (const entry of this.recorded.values()) entry.activity *= DECAY;
    this.weakest = undefined;
  }

  /** Whether an object has a history, after starting one if the object is busy enough. */
  admits(key: string, activity: number): boolean {
    const known = this.recorded.get(key);
    if (known !== undefined) known.activity = Math.max(known.activity, activity);
    // Require a clear lead, or objects with similar traffic would keep replacing each other's history.
    return known !== undefined || (activity > 0 && this.start(key, activity, activity / 2) !== undefined);
  }

  add(key: string, date: number, sample: Sample): void {
    this.recorded.get(key)?.series.add(date, sample);
  }

  /** Returns the history of an object, which is recorded from now on if it was not among the busiest. */
  pin(key: string): Series | undefined {
    const entry = this.recorded.get(key) ?? this.start(key, 0, Number.POSITIVE_INFINITY);
    if (entry === undefined) return undefined;
    entry.pinnedUntil = this.samples + PINNED_SAMPLES;
    this.weakest = undefined;
    return entry.series;
  }

  /** @param beats The new object may replace one whose activity is below this value. */
  private start(key: string, activity: number, beats: number): Recorded | undefined {
    const { recorded } = this;
    if (recorded.size >= MAX_RECORDED) {
      this.weakest ??= [...recorded].reduce((least, each) => (this.rank(each[1]) < this.rank(least[1]) ? each : least));
      if (this.rank(this.weakest[1]) >= beats) return undefined;
      recorded.delete(this.weakest[0]);
      this.weakest = undefined;
    }
    const entry = { series: new Series(this.metrics), activity, pinnedUntil: 0 };
    recorded.set(key, entry);
    return entry;
  }

  private rank({ activity, pinnedUntil }: Recorded): number {
    return pinnedUntil > this.samples ? Number.POSITIVE_INFINITY : activity;
  }
}
