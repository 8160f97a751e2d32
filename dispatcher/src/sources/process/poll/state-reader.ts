import type { Outlet } from '../outlet.js';
import type { Misfit } from '../selector.js';
import type { SourceStatistics } from '../source.js';
import type { Fit, Selected, Values } from './selected.js';

/** Turns the complete responses of a polled source into the state of one stream. */
export class StateReader {
  fit: Fit | undefined = undefined;
  /** The reason why the last response does not fit the service. */
  mismatch: string | undefined = undefined;
  private previous: ReadonlyMap<string, string> | undefined = undefined;
  /** The keys that one pass has missed. They may only have moved to a page that had been read already. */
  private doubted = new Set<string>();
  /** Whether the only result so far has had several pages, so that it may lack rows which subscribers have. */
  private isUnconfirmed = false;
  /** The reason why the stream is stale while it keeps another runner's rows, which may be of an earlier selection. */
  inherited: string | undefined = undefined;
  private skipped = 0;

  constructor(
    readonly outlet: Outlet,
    private readonly statistics: SourceStatistics,
  ) {}

  /** Whether the next pass must be read even if it is unchanged. */
  get hasDoubts(): boolean {
    return this.doubted.size > 0 || this.isUnconfirmed;
  }

  /** Whether subscribers keep rows from an earlier request until the next pass. */
  get keepsEarlierRows(): boolean {
    return this.isUnconfirmed && (this.outlet.isResumed || this.outlet.isInherited);
  }

  /**
   * Sends the differences from the previous response, unless this one has no usable values.
   * @param problem The reason why the source is unavailable, if it is.
   */
  read(selected: Selected, problem: string | undefined, isRestored: boolean): void {
    this.fit = selected.fit;
    this.mismatch = selected.fit === 'whole' ? undefined : this.statistics.failed(selected.mismatch);
    if (selected.fit !== 'none') this.send(selected, problem, isRestored);
  }

  /** Sends values without changing `mismatch`, so that those of an older response are stale. */
  send({ values, misfits, isPaged }: Values, problem: string | undefined, isRestored: boolean): void {
    const { outlet } = this;
    // Rows from before a change of the selection belong to another list.
    this.isUnconfirmed =
      isPaged && this.previous === undefined && !(outlet.isOnce || outlet.isOutdated || values.has(''));
    if (this.inherited !== undefined) outlet.load.begin();
    const awaitsPass = this.isUnconfirmed && outlet.hasWorked && !outlet.hasDelivered && !isRestored;
    this.inherited = awaitsPass ? this.statistics.reason('waiting for the second pass since the takeover') : undefined;
    outlet.setState(this.withDoubted(values, isPaged), problem ?? this.mismatch ?? this.inherited, this.isUnconfirmed);
    this.reportSkipped(misfits);
  }

  private withDoubted(values: Map<string, string>, isPaged: boolean): Map<string, string> {
    const { doubted } = this;
    this.doubted = new Set();
    for (const [key, body] of (isPaged && this.previous) || []) {
      if (values.has(key) || doubted.has(key)) continue;
      this.doubted.add(key);
      values.set(key, body);
    }
    this.previous = values;
    return values;
  }

  private reportSkipped(misfits: readonly Misfit[]): void {
    if (misfits.length > this.skipped) {
      this.statistics.failed(`${misfits[0]!.problem}, so it is left out; exclude such items with "where"`);
      this.outlet.load.gap();
    }
    this.skipped = misfits.length;
  }
}
