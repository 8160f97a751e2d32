import { Timer, type TimerOwner, TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';

/** Most questions that are asked again and again at a time. Equal ones count once. */
const MAX_LIVE_VIEWS = 1000;

/** An answer is given to those who come so soon after it, ms. */
const FRESH = 1000;

/** Somebody who watches a view. */
export interface Watcher {
  /** Whether it takes an answer now. One that does not is not waited for: it gets the next one. */
  readonly ready: boolean;
  deliver(answer: Uint8Array): void;
  /** The question has no answer any more: what it is about is gone. */
  failed(error: TrunklineError): void;
}

const encoder = new TextEncoder();

/** One question that is asked again and again, and everybody who wants to know. */
class LiveView implements TimerOwner {
  readonly watchers = new Set<Watcher>();
  private readonly timer = new Timer(this);
  private asking = false;
  private closed = false;
  /** The last answer, for whoever comes soon after it, and when it was made. */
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
    // a little later, as its door has to accept it first
    Promise.resolve()
      .then(() => this.welcome(watcher))
      .catch((error) => this.onFailed(error));
  }

  /** Whoever comes soon after an answer gets the same one. */
  private welcome(watcher: Watcher): void {
    const { answer, answeredAt, core } = this;
    if (!this.watchers.has(watcher)) return;
    if (answer === undefined || core.now() - answeredAt > FRESH) this.onTimer();
    else if (watcher.ready) watcher.deliver(answer);
  }

  onTimer(): void {
    if (this.closed) return;
    this.core.context.timers.start(this.timer, this.untilNext());
    // without anybody to tell nothing is looked up, and an answer that takes longer than `every` is waited for
    if (this.asking || ![...this.watchers].some(({ ready }) => ready)) return;
    this.asking = true;
    this.ask()
      .then((text) => this.answered(encoder.encode(text)))
      // the same question may have a new view by then
      .catch((error) => this.closed || this.onFailed(error))
      .finally(() => {
        this.asking = false;
      });
  }

  /**
   * All views ask at the same moments, so that those over the same rows look at them together (`Passes`). The second answer
   * comes a little earlier or later therefore.
   */
  private untilNext(): number {
    const { core, every } = this;
    const left = every - (core.now() % every);
    return left < every / 2 ? left + every : left;
  }

  /** Long answers for many are a lot to copy. */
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

/** Questions that are asked again and again. However many ask the same one, it is answered once. */
export class LiveViews {
  private readonly views = new Map<string, LiveView>();

  constructor(private readonly core: Core) {}

  get size(): number {
    return this.views.size;
  }

  /**
   * @param question the same text for equal questions
   * @param every ms between two answers
   * @returns ends it
   * @throws TrunklineError LIMIT_EXCEEDED
   */
  watch(question: string, every: number, ask: () => Promise<string>, watcher: Watcher): () => void {
    let view = this.views.get(question);
    if (view === undefined) {
      if (this.views.size >= MAX_LIVE_VIEWS) {
        throw new TrunklineError('LIMIT_EXCEEDED', `${MAX_LIVE_VIEWS} live views are open`, { retryable: true });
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
