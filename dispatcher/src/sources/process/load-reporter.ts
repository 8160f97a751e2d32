import type { Subscription } from '@trunkline/publisher';

/**
 * What shows that a state is complete.
 * - `result`: the source has returned all of it.
 * - `pause`: a feed has sent keys, and then no new ones.
 * - `silence`: a feed has sent nothing, or a list with pages has had one pass. Neither may remove the keys that
 *   subscribers have from before a restart.
 */
export type Basis = 'result' | 'pause' | 'silence';

/** Reports to the dispatcher when the state of one stream is incomplete, for all kinds of sources (PROTOCOL.md §31). */
export class LoadReporter {
  /**
   * - `loading`: the dispatcher waits for the state.
   * - `ending`: the source has provided the state, and some of it waits for credit.
   */
  private phase: 'complete' | 'loading' | 'ending' = 'complete';
  private marker: 'unused' | 'owed' | 'sent' = 'unused';
  private basis: Basis = 'result';
  /** Counts the reports after which the dispatcher may not have the values that were sent before. */
  interruptions = 0;

  /** @param isBlocked Whether responses wait for credit. */
  constructor(
    private readonly subscription: Subscription,
    private readonly isBlocked: () => boolean,
  ) {}

  /** Makes the dispatcher wait for the state, without a time limit. */
  begin(): void {
    this.interruptions++;
    this.phase = 'loading';
    this.subscription.reportLoading!(true);
  }

  /** Makes a complete table incomplete until `end`. The rows that are not sent meanwhile stay. */
  beginUpdate(): void {
    if (this.phase === 'complete' && this.marker === 'sent') this.begin();
  }

  /** Completes the state, after the responses that wait for credit. */
  end(basis: Basis = 'result'): void {
    this.basis = basis;
    if (this.phase === 'loading') this.phase = 'ending';
    this.flush();
  }

  /** Lets the dispatcher delete the keys that it has retained from an earlier request, and that this load omits. */
  replaceRetained(): void {
    if (this.marker !== 'unused') return;
    this.marker = 'owed';
    if (this.phase === 'complete') this.flush();
  }

  /**
   * Reports lost messages. Nothing sends them again, so a gap neither starts nor prolongs a wait.
   * @param isReplaced Whether no row is outdated, because the messages have no key or newer ones follow.
   */
  gap(isReplaced = false): void {
    this.interruptions++;
    if (isReplaced && this.subscription.reportReplaced !== undefined) this.subscription.reportReplaced();
    else this.subscription.gap();
    if (this.phase === 'complete') this.phase = 'ending';
    this.subscription.reportLoading!(true);
    this.flush();
  }

  /** Makes the next reports state that the rows are unconfirmed, until another load ends. */
  doubt(): void {
    this.basis = 'silence';
  }

  /** Reports the end of the load, unless responses still wait for credit. */
  flush(): void {
    if (this.phase === 'loading' || this.isBlocked()) return;
    // A feed without removals has no snapshot, so any key may still be to come.
    const isAssumed = this.basis === 'silence' || (this.basis === 'pause' && this.marker === 'unused');
    if (this.marker === 'owed' && !isAssumed) {
      this.marker = 'sent';
      this.subscription.loaded();
    } else if (this.phase === 'ending') this.subscription.reportLoading!(false, isAssumed);
    this.phase = 'complete';
  }
}
