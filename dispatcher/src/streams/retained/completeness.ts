import { LoadPhase } from '@trunkline/proto/internal';
import { exponentialDelay } from '../../core/backoff.js';
import type { Upstream } from '../../providers/upstream.js';
import { announceLoad, relaysOf } from '../delivery/announcements.js';
import { outdateKeys, retainsState } from '../status/continuity.js';
import { refetch } from '../status/source-health.js';
import type { Stream } from '../stream.js';
import { type InferenceEvents, InferredLoad, SETTLED_AFTER, sendsOnlyChanges } from '../undeclared/inference.js';
import { Load } from './load.js';
import { initialStateLoaded, lastStateLoaded, OutdatedKeys } from './outdated-keys.js';

/**
 * Time in which a provider may repair a loss before the stream is requested again, in ms. It doubles with each refetch.
 */
const REFETCH_AFTER = 1000;
const MAX_REFETCH_AFTER = 30_000;

const ROWS_NOT_KEPT =
  '"loadWait": "0s" does not apply to provideTable, so a move by "failoverAfter" deletes the rows that the next replace() omits: if the feed sends only changes, use provide instead';

const NO_LOADS: readonly Load[] = [];

const isAsking = ({ state }: Upstream): boolean => state === 'queued' || state === 'requested';

/**
 * Combines the loads of a stream's providers, and tells subscribers whether its retained state is complete (PROTOCOL.md
 * §31). The state is incomplete from the start of a run and after a loss, until every provider has sent all of it.
 */
export class Completeness implements InferenceEvents {
  /** The phase that was last reported to subscribers. */
  phase: number = LoadPhase.LOADING;
  /** Why a table cannot finish loading, as last reported to subscribers, or an empty string. */
  obstacle = '';
  /** Whether the state has been complete before, so that the retained responses are an earlier, whole state. */
  wasComplete = false;
  wasMarked = false;
  /** Whether responses were lost at the provider, or by leaving it during an outage, since the state was last complete. */
  hasLoss = false;
  /**
   * - `owed`: the state needs a load that has not finished, and may not have begun.
   * - `refetching`: the same, after this dispatcher has cancelled a working subscription to get that load.
   * - `assumed`: the last load has ended with a wait.
   * - `loaded`: every provider has reported the end of its load.
   */
  private state: 'owed' | 'refetching' | 'assumed' | 'loaded' = 'owed';
  private loads = NO_LOADS;
  private outdatedKeys: OutdatedKeys | undefined = undefined;
  private refetches = 0;
  private refetchedAt = 0;
  private couldRefill = false;
  /** Time of the last change of `phase`. */
  since: number;

  constructor(private readonly stream: Stream) {
    this.since = stream.core.roughNow();
  }

  get isLoading(): boolean {
    return this.phase === LoadPhase.LOADING;
  }

  /** Whether the keys that a provider has not sent again are about to be deleted. */
  get isDeletingKeys(): boolean {
    return this.outdatedKeys?.isWaiting === true;
  }

  ensureOutdatedKeys(): OutdatedKeys {
    this.outdatedKeys ??= new OutdatedKeys(this.stream);
    return this.outdatedKeys;
  }

  private get isOwed(): boolean {
    return this.state === 'owed' || this.state === 'refetching';
  }

  /** Whether a state that has been complete is being fetched again on this dispatcher's initiative. */
  get isRefetching(): boolean {
    return this.state === 'refetching' && this.wasComplete;
  }

  /** Whether a provider that has answered has yet to send its whole state. */
  awaits(upstream: Upstream): boolean {
    return this.find(upstream)?.phase === 'loading';
  }

  private find(upstream: Upstream): Load | undefined {
    return this.loads.find((load) => load.upstream === upstream);
  }

  /** @param isReported Whether the provider is certain to report the end of the load, so that nothing is inferred. */
  private ensure(upstream: Upstream, isReported = upstream.servedBy === 'table'): Load {
    if (!this.isOwed) this.state = 'owed';
    const before = this.find(upstream);
    if (before !== undefined) {
      if (!(isReported && before instanceof InferredLoad)) return before;
      this.remove(before);
    }
    const load = new (isReported ? Load : InferredLoad)(this.stream, upstream, this);
    this.loads = [...this.loads, load];
    return load;
  }

  private remove(load: Load): void {
    if (load.phase !== 'over') load.close();
    this.loads = this.loads.length === 1 ? NO_LOADS : this.loads.filter((other) => other !== load);
  }

  /** Makes the state incomplete until the next upstream subscription has loaded. */
  invalidate(): void {
    this.state = 'owed';
    this.review();
  }

  /** Called when a provider's handler starts, or when an upstream dispatcher reports that it has. */
  begin(upstream: Upstream): void {
    this.hasLoss ||= upstream.servedBy === 'handler' && this.hasMissedChanges;
    this.ensure(upstream).start();
    this.review();
  }

  /** Whether `failoverAfter` has cancelled a provider that would have brought the retained state up to date. */
  private get hasMissedChanges(): boolean {
    const { failover, history, hasBegun } = this.stream;
    return failover?.hasLeftOutage === true && hasBegun && history?.isState === true && !sendsOnlyChanges(this.stream);
  }

  /** Handles a LOAD message. */
  report(upstream: Upstream, phase: number, obstacle = ''): void {
    if (phase === LoadPhase.DECLARED) this.declare(upstream);
    if (phase === LoadPhase.LOADING || phase === LoadPhase.DECLARED) {
      const load = this.ensure(upstream, upstream.servedBy !== 'handler');
      if (load instanceof InferredLoad) load.announced();
      load.obstacle = obstacle;
      load.start();
      this.review();
      return;
    }
    const load = this.find(upstream);
    if (load === undefined) return;
    if (phase === LoadPhase.COMPLETE) this.finish(load);
    else if (phase === LoadPhase.ASSUMED) this.assume(load);
    else if (phase === LoadPhase.RETURNED && load instanceof InferredLoad) load.returned();
  }

  private declare(upstream: Upstream): void {
    const { service } = this.stream;
    upstream.declareTable();
    if (service.definition.failoverAfter !== undefined && service.definition.loadWait === 0)
      service.markings.advise(this.stream, ROWS_NOT_KEPT);
  }

  /** Handles the end-of-keys marker. */
  marked(upstream: Upstream): void {
    const load = this.find(upstream);
    if (load?.mark(this.hasLoss) === false) return;
    this.wasMarked = true;
    const isReported = load !== undefined && !(load instanceof InferredLoad);
    initialStateLoaded(this.stream, isReported ? 0 : SETTLED_AFTER);
    if (load?.isRelayed === false) this.finish(load);
  }

  /** Called after responses have been retained. Except in a table, they complete the state. */
  received(): void {
    if (this.stream.history?.isIncomplete) this.watchRoom();
    if (this.phase === LoadPhase.COMPLETE || this.stream.isTable || this.stream.status === 'pending') return;
    for (const load of this.loads) if (!load.isRelayed) this.finish(load);
    this.review();
  }

  /** Called before a final response or a successful end, which completes the keys that the provider has sent. */
  ending(upstream: Upstream, isFinal: boolean): void {
    const { stream } = this;
    if (!this.isLoading || !stream.isTable || stream.upstreams.length > 1) return;
    const load = this.find(upstream);
    if (!(load?.isCompletedByEnd(isFinal) ?? this.isDeletingKeys)) return;
    lastStateLoaded(stream);
    // The state is not complete before the final response has been delivered.
    if (isFinal) this.hasLoss = false;
    else if (load === undefined) this.review();
    else this.finish(load);
  }

  /** Handles a provider's gap. `report` sends the GAP, which subscribers must receive after the state is incomplete. */
  lost(upstream: Upstream, report: () => void): void {
    const { stream } = this;
    const before = this.find(upstream);
    const isSending = before !== undefined && before.phase !== 'assumed';
    const hasResponses = isSending && before.hasResponses;
    if (!this.isAffectedByLoss(upstream, isSending && !before.isBroken && !hasResponses)) {
      report();
      return;
    }
    const load = this.ensure(upstream);
    this.review();
    report();
    // A built-in source repairs its state as far as its upstream allows. A new request would only repeat the gap.
    if (upstream.servedBy === 'runner') {
      load.start();
      return;
    }
    this.hasLoss = true;
    if (stream.upstreams.length === 1) outdateKeys(stream);
    load.break(hasResponses, this.refetchDelay());
  }

  private refetchDelay(): number {
    if (this.stream.core.roughNow() - this.refetchedAt > 2 * MAX_REFETCH_AFTER) this.refetches = 0;
    return exponentialDelay(REFETCH_AFTER, MAX_REFETCH_AFTER, this.refetches);
  }

  /** @param isFirst Whether the gap precedes the first response of a load, whose state is then still to come. */
  private isAffectedByLoss(upstream: Upstream, isFirst: boolean): boolean {
    if (isFirst || !retainsState(this.stream) || this.stream.isNumberedElsewhere) return false;
    if (this.find(upstream)?.isRelayed) return false;
    return upstream.servedBy === 'table' || !sendsOnlyChanges(this.stream);
  }

  refetch({ upstream }: Load): void {
    this.refetches++;
    this.refetchedAt = this.stream.core.roughNow();
    this.state = 'refetching';
    refetch(this.stream, upstream, 'fetching the state again after a loss');
  }

  assume(load: Load): void {
    load.assume();
    this.settle();
    if (this.stream.isTable) this.stream.source?.tableLoaded(load.upstream);
  }

  /** Whether keys were evicted from a table, and there is room for them now. */
  private get canRefill(): boolean {
    const { history } = this.stream;
    return history?.isIncomplete === true && history.hasRoom && !this.isLoading && this.wasMarked;
  }

  /** Other dispatchers serve snapshots from their own copy, so this one does not learn when a subscriber needs it. */
  private watchRoom(): void {
    const { canRefill, couldRefill } = this;
    this.couldRefill = canRefill;
    if (canRefill && !couldRefill && !relaysOf(this.stream).next().done) this.refill();
  }

  /** Fetches a table again if its evicted keys fit now. Called when a subscriber needs the whole state. */
  refill(): void {
    const { upstreams } = this.stream;
    if (!this.canRefill || upstreams.length !== 1) return;
    const { servedBy } = upstreams[0]!;
    if (servedBy === 'dispatcher' || servedBy === 'runner') return;
    this.couldRefill = false;
    this.ensure(upstreams[0]!).break(true, this.refetchDelay());
    this.review();
  }

  finish(load: Load): void {
    if (this.stream.isTable) load.upstream.stopDeadline();
    this.remove(load);
    this.settle();
    if (this.stream.isTable) this.stream.source?.tableLoaded(load.upstream);
  }

  /** Called when a provider reports that the retained value is current. The keys of a table need a load. */
  confirmValue(upstream: Upstream): void {
    const load = this.find(upstream);
    if (!this.stream.isTable && load?.phase === 'loading' && !load.isRelayed) this.finish(load);
  }

  /** Completes the state unless a provider still owes a part of it. */
  settle(): void {
    const { stream } = this;
    // With the send handler `all`, a provider that has yet to answer has a part of the state.
    const isWaiting = stream.service.sendHandler.joins === true && stream.upstreams.some(isAsking);
    if (!isWaiting && this.loads.every(({ phase }) => phase === 'assumed'))
      this.state = this.loads.length > 0 ? 'assumed' : 'loaded';
    this.review();
  }

  /** Called when an upstream subscription will send nothing more. Other providers may have completed their loads. */
  left(upstream: Upstream): void {
    const load = this.find(upstream);
    const isReplaced = load?.phase === 'refetching';
    if (load !== undefined) this.remove(load);
    if (this.isOwed && !isReplaced && this.stream.hasLiveUpstream && !this.stream.isClosed) this.settle();
  }

  /** Notifies subscribers if the state has become complete or incomplete. */
  review(): void {
    const { stream } = this;
    const isLoading = this.isOwed || stream.history?.needsResync === true || this.isDeletingKeys;
    const phase = isLoading ? LoadPhase.LOADING : this.state === 'assumed' ? LoadPhase.ASSUMED : LoadPhase.COMPLETE;
    if (phase === this.phase) {
      this.reviewObstacle();
      return;
    }
    this.phase = phase;
    this.since = stream.core.roughNow();
    this.obstacle = this.findObstacle();
    if (!isLoading) {
      this.wasComplete = true;
      this.hasLoss = false;
    }
    announceLoad(stream, phase);
    if (phase === LoadPhase.ASSUMED) stream.service.placement?.stateAssumed(stream);
  }

  /** One working provider keeps a merged stream `live`, so its status does not explain a wait for another. */
  reviewObstacle(): void {
    const obstacle = this.findObstacle();
    if (obstacle === this.obstacle) return;
    this.obstacle = obstacle;
    announceLoad(this.stream, this.phase);
  }

  private findObstacle(): string {
    if (!this.isLoading || !this.stream.isTable) return '';
    const { upstreams, source } = this.stream;
    for (const upstream of upstreams) {
      const load = this.find(upstream);
      const isAwaited = load === undefined ? isAsking(upstream) : load.phase !== 'assumed';
      if (!isAwaited) continue;
      const isSilent = upstream.state === 'stale' || upstream.provider.busy;
      const outage = isSilent ? 'provider silent' : source?.reportOf(upstream);
      if (outage !== undefined && upstreams.length > 1) return `waiting for the rows of a stale provider: ${outage}`;
      if (load?.obstacle) return load.obstacle;
    }
    return '';
  }

  close(): void {
    this.outdatedKeys?.stop();
    for (const load of this.loads) load.close();
    this.loads = NO_LOADS;
  }
}

/** Handles the end-of-keys marker. A stream that retains nothing only passes it on to other dispatchers. */
export function keysMarked(stream: Stream, upstream: Upstream): void {
  if (stream.completeness === undefined) initialStateLoaded(stream);
  else stream.completeness.marked(upstream);
}

/** Reports a provider's gap with `report`, and makes the retained state incomplete. */
export function responsesLost(stream: Stream, upstream: Upstream, report: () => void): void {
  if (stream.completeness === undefined) report();
  else stream.completeness.lost(upstream, report);
}
