import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';

/**
 * Maximum number of concurrent live views. Identical queries count as one view.
 * @limit Distinct live views | {count} | Rejected
 */
const MAX_LIVE_VIEWS = 1000;

/** Maximum age of a cached result that is still sent to a new watcher, in milliseconds. */
const MAX_CACHE_AGE_MS = 1000;

/** A client that receives the updates of a live view. */
export interface Watcher {
  /** Whether the watcher can accept an update now. A watcher that is not ready skips the update. */
  readonly ready: boolean;
  deliver(answer: Uint8Array): void;
  /** Called when the view can no longer be computed, for example because its stream has ended. */
  failed(error: TrunklineError): void;
}

const encoder = new TextEncoder();

/** A periodically refreshed query and its watchers. */
class LiveView implements TimerOwner {
  readonly watchers = new Set<Watcher>();
  private readonly timer = new Timer(this);
  private refreshing = false;
  private closed = false;
  /** The latest result, cached for watchers that join shortly after a refresh. */
  private answer: Uint8Array | undefined = undefined;
  private answeredAt = 0;

  constructor(
    private readonly core: Core,
    private readonly every: number,
    private readonly ask: () => Promise<string>,
    private readonly onFailed: (error: unknown) => void,
  ) {}

  add(watcher: Watcher): void {
    this.watchers.add(watcher);
    // The first update is sent asynchronously, so that the client receives the acceptance of its request first.
    Promise.resolve()
      .then(() => this.welcome(watcher))
      .catch((error) => this.onFailed(error));
  }

  /** Sends the cached result to a new watcher, or refreshes the view if the result is too old. */
  private welcome(watcher: Watcher): void {
    const { answer, answeredAt, core } = this;
    if (!this.watchers.has(watcher)) return;
    if (answer === undefined || core.now() - answeredAt > MAX_CACHE_AGE_MS) this.onTimer();
    else if (watcher.ready) watcher.deliver(answer);
  }

  onTimer(): void {
    if (this.closed) return;
    this.core.context.timers.start(this.timer, this.untilNext());
    // Skip this refresh if the previous one is still running or no watcher is ready.
    if (this.refreshing || ![...this.watchers].some(({ ready }) => ready)) return;
    this.refreshing = true;
    this.ask()
      .then((text) => this.answered(encoder.encode(text)))
      // Ignore errors after closing. Reporting them could end a newer live view of the same query.
      // The watchers of a stopping node keep their view, which continues in their next session.
      .catch((error) => this.closed || this.core.stopping || this.onFailed(error))
      .finally(() => {
        this.refreshing = false;
      });
  }

  /**
   * Returns the delay until the next refresh. Refreshes happen at multiples of the interval, so that views of the same
   * list can share one scan (see `SharedScan`).
   */
  private untilNext(): number {
    const { core, every } = this;
    const left = every - (core.now() % every);
    return left < every / 2 ? left + every : left;
  }

  /** Delivers a result in time slices, because copying a large result to many watchers would block the event loop. */
  private answered(answer: Uint8Array): Promise<void> {
    this.answer = answer;
    this.answeredAt = this.core.now();
    return this.core.background.each([...this.watchers].values(), (watcher) => {
      if (this.watchers.has(watcher) && watcher.ready) watcher.deliver(answer);
      return undefined;
    });
  }

  close(): void {
    this.closed = true;
    this.core.context.timers.stop(this.timer);
  }
}

/** Registry of live views. Identical queries are computed once, regardless of the number of watchers. */
export class LiveViews {
  private readonly views = new Map<string, LiveView>();

  constructor(private readonly core: Core) {}

  get size(): number {
    return this.views.size;
  }

  /**
   * Adds a watcher to a live view, creating the view if necessary.
   * @param question Key that is equal for identical queries.
   * @param every Refresh interval in milliseconds.
   * @returns A function that removes the watcher.
   * @throws TrunklineError LIMIT_EXCEEDED
   */
  watch(question: string, every: number, ask: () => Promise<string>, watcher: Watcher): () => void {
    let view = this.views.get(question);
    if (view === undefined) {
      if (this.views.size >= MAX_LIVE_VIEWS) {
        throw new TrunklineError('LIMIT_EXCEEDED', `too many live views: the limit is ${MAX_LIVE_VIEWS}`, {
          retryable: true,
        });
      }
      view = new LiveView(this.core, every, ask, (error) => this.fail(question, error));
      this.views.set(question, view);
    }
    const watched = view;
    watched.add(watcher);
    return () => {
      watched.watchers.delete(watcher);
      if (watched.watchers.size === 0) this.forget(question, watched);
    };
  }

  private forget(question: string, view: LiveView): void {
    view.close();
    if (this.views.get(question) === view) this.views.delete(question);
  }

  private fail(question: string, error: unknown): void {
    const view = this.views.get(question);
    if (view === undefined) return;
    this.forget(question, view);
    const reason = error instanceof TrunklineError ? error : new TrunklineError('STATE_INVALID', String(error));
    for (const watcher of [...view.watchers]) watcher.failed(reason);
  }

  close(): void {
    for (const [question, view] of [...this.views]) this.forget(question, view);
  }
}
