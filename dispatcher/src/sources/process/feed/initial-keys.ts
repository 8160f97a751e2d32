import { type SourceContext, Timeout } from '../source.js';

/** The initial keys count as complete once no new key has arrived for this long, in ms. */
const QUIET = 500;
/** Longest wait for the first key of an available feed, and by default for its other initial keys after that, in ms. */
const FIRST_WITHIN = 9000;
const ALL_WITHIN = 3000;
/** Longest wait for a snapshot that keeps making progress, in ms. */
const SNAPSHOT_WITHIN = 30_000;
/**
 * The share of the missing keys that must return, and the growth of an unknown table, to extend the wait. The changes
 * of a busy table, such as an order book, must not pass for the rest of its snapshot.
 */
const RETURNED_SHARE = 0.05;
const GROWTH = 1.2;
/** A timer that is this late shows that the process has been blocked or frozen, in ms. */
const STALLED_AFTER = 250;

/** A timeout that waits a little longer after the process has stalled, because timers run before buffered input is read. */
class SilenceTimeout extends Timeout {
  private dueAt = 0;

  constructor(
    private readonly context: SourceContext,
    onSilence: () => void,
  ) {
    super(context.timers, () => (context.clock.now() - this.dueAt > STALLED_AFTER ? this.start(QUIET) : onSilence()));
  }

  override start(delay: number): void {
    this.dueAt = this.context.clock.now() + Math.max(0, delay);
    super.start(delay);
  }
}

/** Decides when a feed, which has no end marker, has sent its initial keys. */
export class InitialKeys {
  private readonly seen = new Set<string>();
  /** The keys that subscribers have, and that the feed has not sent again. */
  private readonly missing = new Set<string>();
  /** Whether subscribers have keys from another runner. */
  private hasUnknownKeys = false;
  /** Number of keys in `seen` that are no deletions. */
  private rows = 0;
  /** The size of `missing` and the number of rows when these last extended the wait. */
  private progress = { missing: 0, rows: 0 };
  private firstAt: number | undefined = undefined;
  private readonly quiet: Timeout;
  private readonly deadline: Timeout;

  /**
   * @param isBlocked Whether backpressure may have paused the feed, whose silence then means nothing.
   * @param allWithin The option `snapshotTimeout`.
   */
  constructor(
    private readonly context: SourceContext,
    isBlocked: () => boolean,
    onEnd: () => void,
    private readonly allWithin = ALL_WITHIN,
  ) {
    this.quiet = new SilenceTimeout(context, () => {
      if (isBlocked()) this.quiet.start(QUIET);
      else if (!this.expectsKeys) onEnd();
    });
    // Silence does not state that a table has become empty.
    this.deadline = new SilenceTimeout(context, () => (this.firstAt !== undefined || !this.expectsKeys) && onEnd());
    this.deadline.start(FIRST_WITHIN);
  }

  get hasBegun(): boolean {
    return this.firstAt !== undefined;
  }

  private get expectsKeys(): boolean {
    return this.hasUnknownKeys || this.missing.size > 0;
  }

  /** Adds the keys that subscribers will lose unless the feed sends them. Undefined stands for unknown keys. */
  expect(keys: readonly string[] | undefined): void {
    this.hasUnknownKeys ||= keys === undefined;
    for (const key of keys ?? []) if (!this.seen.has(key)) this.missing.add(key);
    this.progress = { missing: this.missing.size, rows: this.rows };
  }

  /** Withdraws what `expect` has added. The deadline starts again, because it may have passed while keys were missing. */
  forgetExpected(): void {
    this.hasUnknownKeys = false;
    this.missing.clear();
    if (!this.deadline.active) this.deadline.start(FIRST_WITHIN);
  }

  /** A deletion of a key that has not been sent extends the wait, because a feed may replay these before its rows. */
  add(key: string, isRemoval = false): void {
    const { seen, missing, progress } = this;
    if (seen.has(key)) return;
    seen.add(key);
    if (!isRemoval) this.rows++;
    const now = this.context.clock.now();
    const hasReturned = missing.delete(key) && missing.size <= (1 - RETURNED_SHARE) * progress.missing;
    const hasGrown = this.hasUnknownKeys && this.rows >= GROWTH * progress.rows;
    const isProgress = this.firstAt === undefined || hasReturned || hasGrown;
    if (isProgress) this.progress = { missing: missing.size, rows: this.rows };
    this.firstAt ??= now;
    if (isProgress || isRemoval)
      this.deadline.start(Math.min(this.allWithin, this.firstAt + Math.max(SNAPSHOT_WITHIN, this.allWithin) - now));
    this.quiet.start(QUIET);
  }

  stop(): void {
    this.quiet.stop();
    this.deadline.stop();
  }
}
