import type { Timers } from '@trunkline/proto';
import type { Subscription } from '@trunkline/publisher';
import { Timeout } from './source.js';

/** A feed has no end marker, so its initial keys count as complete once no new key has arrived for this long, in ms. */
export const KEYS_QUIET = 500;
/** Longest wait for the first key of an available feed, and for its other initial keys after that, in ms. */
const FIRST_KEY_WITHIN = 9000;
export const KEYS_WITHIN = 3000;

/** The wait for the initial keys of a feed. */
class InitialKeys {
  private readonly seen = new Set<string>();
  private readonly quiet: Timeout;
  private readonly deadline: Timeout;

  constructor(timers: Timers, onQuiet: () => void, onDeadline: () => void) {
    this.quiet = new Timeout(timers, onQuiet);
    this.deadline = new Timeout(timers, onDeadline);
    this.deadline.start(FIRST_KEY_WITHIN);
  }

  add(key: string): void {
    if (this.seen.has(key)) return;
    if (this.seen.size === 0) this.deadline.start(KEYS_WITHIN);
    this.seen.add(key);
    this.extend();
  }

  extend(): void {
    this.quiet.start(KEYS_QUIET);
  }

  stop(): void {
    this.quiet.stop();
    this.deadline.stop();
  }
}

/** Tells the dispatcher when the state of one stream is incomplete, for all kinds of sources (PROTOCOL.md §31). */
export class LoadReporter {
  /**
   * - `loading`: the dispatcher waits for the state.
   * - `ending`: the source has provided the state, and some of it waits for credit.
   */
  private phase: 'complete' | 'loading' | 'ending' = 'complete';
  private marker: 'unused' | 'owed' | 'sent' = 'unused';
  private initialKeys: InitialKeys | undefined = undefined;
  private isFeed = false;

  /** @param isBlocked Whether responses wait for credit. */
  constructor(
    private readonly subscription: Subscription,
    private readonly timers: Timers,
    private readonly isBlocked: () => boolean,
  ) {}

  /** Makes the dispatcher wait for the state, without a time limit. */
  begin(): void {
    this.stopWaiting();
    this.phase = 'loading';
    this.subscription.reportLoading!(true);
  }

  /** Completes the state, after the responses that wait for credit. */
  end(): void {
    this.stopWaiting();
    if (this.phase === 'loading') this.phase = 'ending';
    this.flush();
  }

  /** Lets the dispatcher delete the keys that it has retained from an earlier request, and that this load omits. */
  replaceRetained(): void {
    if (this.marker !== 'unused') return;
    this.marker = 'owed';
    if (this.phase === 'complete') this.flush();
  }

  /** Ends the load when the initial keys of a feed have arrived. The feed must be available. */
  awaitKeys(): void {
    this.isFeed = true;
    if (this.phase !== 'loading' || this.initialKeys !== undefined) return;
    // Backpressure can pause the feed, so its silence then means nothing.
    const onQuiet = () => this.isBlocked() || this.end();
    this.initialKeys = new InitialKeys(this.timers, onQuiet, () => this.end());
  }

  received(key: string): void {
    this.initialKeys?.add(key);
  }

  /** Stops the wait for the initial keys, but not the load. */
  stopWaiting(): void {
    this.initialKeys?.stop();
    this.initialKeys = undefined;
  }

  /** Called when the responses that waited for credit have been sent. */
  resumed(): void {
    this.initialKeys?.extend();
    this.flush();
  }

  /** Reports lost messages. Nothing sends them again, so a gap neither starts nor prolongs a wait. */
  gap(): void {
    this.subscription.gap();
    if (this.phase === 'complete') this.phase = 'ending';
    this.subscription.reportLoading!(true);
    this.flush();
  }

  private flush(): void {
    if (this.phase === 'loading' || this.isBlocked()) return;
    // A feed without removals has no snapshot, so any key may still be to come.
    const isAssumed = this.isFeed && this.marker === 'unused';
    if (this.marker === 'owed') {
      this.marker = 'sent';
      this.subscription.loaded();
    } else if (this.phase === 'ending') this.subscription.reportLoading!(false, isAssumed);
    this.phase = 'complete';
  }
}
