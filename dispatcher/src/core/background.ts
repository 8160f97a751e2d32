import type { Clock, Resumable, SessionContext } from '@trunkline/proto';

/** What all of it together gets of the thread between two pauses, ms. */
export const BACKGROUND_TURN = 0.2;
/** A turn is taken in slices of so long, ms. Looking must not disturb what is looked at: live data waits for no more than one. */
export const BACKGROUND_SLICE = 0.025;
/** Pause behind it in which others have the thread, ms: a timer of the event loop takes no less. */
const PAUSE = 1;
/** What a pause takes beyond this, ms, is the time of others: late timers and collections of garbage stay below it. */
const LONGEST_PAUSE = 5;
/** After others have kept the thread for long, a slice has this part of their time, up to a bound in ms. */
const SHARE = BACKGROUND_TURN / PAUSE;
export const LONGEST_SLICE = 8;
/** Most items between two looks at the clock, and how long they take, ms. */
const MAX_STRIDE = 64;
const STRIDE_TIME = 0.012;

/** What is done for every item of one list. */
class BackgroundWork<Item> implements Resumable {
  /** Items between two looks at the clock. */
  private stride = 1;

  constructor(
    private readonly clock: Clock,
    private readonly items: Iterator<Item>,
    /** Returns true to end early. */
    private readonly each: (item: Item) => boolean | undefined,
    private readonly resolve: () => void,
    private readonly reject: (error: unknown) => void,
  ) {}

  resume(until: number): boolean {
    const { clock, items, each } = this;
    try {
      for (let now = clock.now(); ; ) {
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
 * Long work whose last millisecond nobody waits for, such as lists for operators. However much there is of it, it takes short
 * turns beside everything else that the dispatcher does, at most a sixth of the time. It gets that where all else takes long
 * turns, too: a dispatcher under full load is the one that operators ask.
 */
export class Background implements Resumable {
  private readonly works = new Set<Resumable>();
  /** What is left of the turn, ms, and when the next one may begin. */
  private left = 0;
  private pausedUntil = 0;
  /** A slice runs, or is about to. */
  private slicing = false;
  /** Since when others keep the work from its next slice. */
  private waitingSince = 0;

  constructor(private readonly context: SessionContext) {}

  /**
   * Calls `each` for every item, the first ones at once if there is time. `each` returns true to end early.
   * @returns rejects with what the items or `each` throw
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
      this.waitingSince = Math.min(this.waitingSince + LONGEST_PAUSE, this.context.clock.now());
      this.begin();
      this.goOn();
    }
    return this.works.size > 0;
  }

  private goOn(): void {
    this.slicing = true;
    if (this.context.afterInput === undefined) this.slice();
    else this.context.afterInput(this.slice);
  }

  private readonly slice = (): void => {
    const { clock } = this.context;
    const began = clock.now();
    const until = began + Math.min(LONGEST_SLICE, Math.max(BACKGROUND_SLICE, (began - this.waitingSince) * SHARE));
    this.slicing = true;
    for (const work of this.works) {
      // what is not done stands behind what had no slice yet
      this.works.delete(work);
      if (work.resume(until)) this.works.add(work);
      if (clock.now() >= until) break;
    }
    this.slicing = false;
    this.waitingSince = clock.now();
    this.left -= this.waitingSince - began;
    if (this.left > 0 && this.works.size > 0) this.goOn();
  };
}
