/** Runs that nothing waits for must leave the database's connections to commands. */
const MAX_RUNS = 4;
/** Slow safety reruns must not take every place from announced runs. */
const MAX_SAFETY_RUNS = 2;

export interface Runnable {
  /** Resolves when the run has ended. Never rejects. */
  run(): Promise<void>;
}

/** @internal */
export type RunLimits = Readonly<Record<'queries' | 'authorizers', RunLimit>>;

/** @internal Limits the runs of a provider's queries that no command or new subscriber waits for. */
export class RunLimit {
  private readonly announced = new Set<Runnable>();
  private readonly safety = new Set<Runnable>();
  private runs = 0;
  private safetyRuns = 0;
  private isScheduled = false;

  /** Adds a query to a queue, or moves it from the other one. */
  add(query: Runnable, queue: 'announced' | 'safety'): void {
    this[queue === 'safety' ? 'announced' : 'safety'].delete(query);
    this[queue].add(query);
    if (this.isScheduled) return;
    this.isScheduled = true;
    // The invalidations that arrive together then cause one run.
    void Promise.resolve().then(() => {
      this.isScheduled = false;
      this.startRuns();
    });
  }

  delete(query: Runnable): void {
    this.announced.delete(query);
    this.safety.delete(query);
  }

  private startRuns(): void {
    while (this.runs < MAX_RUNS) {
      const isSafety = this.announced.size === 0;
      const [query] = isSafety ? this.safety : this.announced;
      if (query === undefined || (isSafety && this.safetyRuns === MAX_SAFETY_RUNS)) return;
      this.delete(query);
      this.count(isSafety, 1);
      void query.run().then(() => {
        this.count(isSafety, -1);
        this.startRuns();
      });
    }
  }

  private count(isSafety: boolean, change: 1 | -1): void {
    this.runs += change;
    if (isSafety) this.safetyRuns += change;
  }
}
