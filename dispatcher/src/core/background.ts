import type { Clock, Resumable, SessionContext } from '@trunkline/proto/internal';

/** Total time budget for background work between two pauses, in ms. */
export const BACKGROUND_TURN = 0.2;
/** Length of one slice of background work, in ms. Live messages are delayed by at most one slice. */
export const BACKGROUND_SLICE = 0.025;
/** Pause between two rounds of background work, in ms. This is the minimum delay of an event-loop timer. */
const PAUSE = 1;
/** If a round of background work waits longer than this for its turn, the process is considered busy. In ms. */
const MAX_IDLE_PAUSE_MS = 5;
/**
 * While the process is busy, a slice of background work may run for this fraction of the time that it waited, up to
 * `MAX_BACKGROUND_SLICE`.
 */
const SHARE = BACKGROUND_TURN / PAUSE;
export const MAX_BACKGROUND_SLICE = 8;
/** Background work reads the clock at least every `MAX_STRIDE` items, and aims to read it every `STRIDE_TIME` ms. */
const MAX_STRIDE = 64;
const STRIDE_TIME = 0.012;

/** A resumable iteration that runs a callback for each item of a list. */
class BackgroundWork<Item> implements Resumable {
  /** Number of items processed between two clock reads. */
  private stride = 1;

  constructor(
    private readonly clock: Clock,
    private readonly items: Iterator<Item>,
    /** Called for each item. Returns true to stop the iteration. */
    private readonly each: (item: Item) => boolean | undefined,
    private readonly resolve: () => void,
    private readonly reject: (error: unknown) => void,
  ) {}

  resume(until: number): boolean {
    const { clock, items, each } = this;
    try {
      for (let now = clock.now(); ;) {
        for (let left = this.stride; left > 0; left--) {
          const { done, value } = items.next();
          if (done === true || each(value) === true) {
            this.resolve();
            return false;
          }
        }
        const before = now;
        now = clock.now();
        this.adapt(now - before);
        if (now >= until) return true;
      }
    } catch (error) {
      this.reject(error);
      return false;
    }
  }

  private adapt(took: number): void {
    if (took > STRIDE_TIME) this.stride = Math.max(1, this.stride >> 1);
    else if (2 * took < STRIDE_TIME) this.stride = Math.min(MAX_STRIDE, this.stride * 2);
  }
}

/**
 * Scheduler for low-priority work, such as building lists for admin views. The work runs in short time slices and uses
 * at most a sixth of the CPU time. It also gets that share under full load, when operators need the views most.
 */
export class Background implements Resumable {
  private readonly works = new Set<Resumable>();
  /** Remaining time budget of the current round, in ms. The next round may start at `pausedUntil`. */
  private left = 0;
  private pausedUntil = 0;
  /** Whether a time slice is running or scheduled. */
  private slicing = false;
  /** Time since which background work has been waiting for its next slice, in ms. */
  private waitingSince = 0;

  constructor(private readonly context: SessionContext) {}

  /**
   * Calls `each` for every item, starting synchronously if time budget remains. `each` returns true to stop early. The
   * promise rejects if the iterator or the callback throws.
   */
  each<Item>(items: Iterator<Item>, each: (item: Item) => boolean | undefined): Promise<void> {
    const { clock, turns } = this.context;
    return new Promise((resolve, reject) => {
      this.works.add(new BackgroundWork(clock, items, each, resolve, reject));
      if (this.works.size === 1 && !this.slicing) {
        this.waitingSince = clock.now();
        if (this.waitingSince >= this.pausedUntil) this.begin();
        if (this.left > 0) this.slice();
      }
      if (this.works.size > 0) turns.add(this);
    });
  }

  private begin(): void {
    this.left = BACKGROUND_TURN;
    this.pausedUntil = this.context.clock.now() + BACKGROUND_TURN + PAUSE;
  }

  resume(): boolean {
    if (!this.slicing) {
      this.waitingSince = Math.min(this.waitingSince + MAX_IDLE_PAUSE_MS, this.context.clock.now());
      this.begin();
      this.scheduleSlice();
    }
    return this.works.size > 0;
  }

  private scheduleSlice(): void {
    this.slicing = true;
    if (this.context.afterInput === undefined) this.slice();
    else this.context.afterInput(this.slice);
  }

  private readonly slice = (): void => {
    const { clock } = this.context;
    const began = clock.now();
    const until =
      began + Math.min(MAX_BACKGROUND_SLICE, Math.max(BACKGROUND_SLICE, (began - this.waitingSince) * SHARE));
    this.slicing = true;
    for (const work of this.works) {
      // Round-robin: move unfinished work to the end of the set.
      this.works.delete(work);
      if (work.resume(until)) this.works.add(work);
      if (clock.now() >= until) break;
    }
    this.slicing = false;
    this.waitingSince = clock.now();
    this.left -= this.waitingSince - began;
    if (this.left > 0 && this.works.size > 0) this.scheduleSlice();
  };
}
