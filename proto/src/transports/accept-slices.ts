/** Shorter iterations accept connections fast enough without a slice, in milliseconds. */
const MIN_WORK_MS = 2;
/**
 * Length of a slice as a multiple of the work before it. A connection pauses only after its next input, so that work
 * may occur once more within the slice.
 */
const SLICE_FACTOR = 2;
/** No slice continues beyond this time, so that heartbeats stay punctual, in milliseconds. */
const MAX_SLICE_MS = 200;

/**
 * - `idle`: the last iteration accepted no connection.
 * - `working`: all work runs, and its duration is measured.
 * - `accepting`: the listeners' slice, during which other work pauses.
 * - `resuming`: the deferred work runs. The connections that it resumes are read in the next iteration.
 */
type Phase = 'idle' | 'working' | 'accepting' | 'resuming';

/**
 * Gives the listeners a time slice of their own. Node.js accepts one connection per listener and event-loop iteration,
 * which is 50 per second beside slices of 20 ms, so clients would give up before their turn. While every iteration
 * accepts a connection, other work therefore pauses after each of its slices, and the iterations become short.
 */
export class AcceptSlices {
  /** Whether long work should wait, by calling `defer`. */
  isActive = false;
  private phase: Phase = 'idle';
  private hasAccepted = false;
  /** Start of the work that is being measured. */
  private since = 0;
  /** End of the current slice. */
  private until = 0;
  private readonly deferred: (() => void)[] = [];

  constructor(
    private readonly now: () => number,
    private readonly afterInput: (run: () => void) => void,
  ) {}

  /** Whether the last iteration accepted a connection, so that a slice is active or may follow. */
  get isBurst(): boolean {
    return this.phase !== 'idle';
  }

  /** A listener calls this function for each new connection. */
  readonly accepted = (): void => {
    if (this.phase === 'idle' && !this.hasAccepted) this.afterInput(this.endIteration);
    this.hasAccepted = true;
  };

  /** Like `setImmediate`, but waits for the end of an active slice. */
  defer(run: () => void): void {
    if (this.isActive) this.deferred.push(run);
    else this.afterInput(run);
  }

  private readonly endIteration = (): void => {
    this.phase = this.hasAccepted ? this.advance(this.now()) : 'idle';
    this.hasAccepted = false;
    this.isActive = this.phase === 'accepting';
    if (!this.isActive) for (const run of this.deferred.splice(0)) this.afterInput(run);
    if (this.phase !== 'idle') this.afterInput(this.endIteration);
  };

  /** Returns the phase that follows an iteration that has accepted a connection. */
  private advance(now: number): Phase {
    switch (this.phase) {
      case 'idle':
        this.since = now;
        return 'working';
      case 'working': {
        const workMs = now - this.since;
        this.since = now;
        this.until = now + Math.min(MAX_SLICE_MS, SLICE_FACTOR * workMs);
        return workMs < MIN_WORK_MS ? 'working' : 'accepting';
      }
      case 'accepting':
        this.since = now;
        return now < this.until ? 'accepting' : 'resuming';
      case 'resuming':
        return 'working';
    }
  }
}

/** The slices that all listeners on this event loop share. */
export const acceptSlices = new AcceptSlices(
  () => performance.now(),
  (run) => setImmediate(run),
);
