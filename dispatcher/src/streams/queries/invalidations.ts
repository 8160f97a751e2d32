import {
  isNewerGeneration,
  OFFSET,
  paramsKey,
  payload,
  readU53,
  type Session,
  Timer,
  type TimerOwner,
} from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { ParamsIndex } from '../../core/params-index.js';
import { type ParamValues, selects, valuesOfKeys } from '../../core/params-pattern.js';
import type { Upstream } from '../../providers/upstream.js';
import { outdate } from '../answers/detaching.js';
import { MAX_NODE_TIMEOUT_MS } from '../placement.js';
import type { Registry } from '../registry.js';
import { retainsState } from '../status/continuity.js';
import { refetch } from '../status/source-health.js';
import { streamOf } from '../status/upstream-events.js';
import type { Stream } from '../stream.js';
import { Freshness, MAX_IDS, NO_ID, OVERDUE_AFTER, UNCERTAIN_DECISION_INTERVAL } from './freshness.js';
import { announceQueryToAll } from './readers.js';

/** A stream that was requested before all remembered invalidations counts as outdated. */
const MAX_RECENT = 1024;
/** The nodes apply an invalidation within this time of each other, in ms, because a slower one does not confirm it. */
const MAX_SKEW = MAX_NODE_TIMEOUT_MS + 2000;

interface Invalidation {
  readonly code: number;
  readonly pattern: ParamValues;
  readonly id: number;
}

interface Recent extends Invalidation {
  /** Orders the invalidation among the upstream subscriptions. */
  readonly generation: number;
  readonly at: number;
}

const valuesOfStream = ({ params, state }: Stream): ParamValues => valuesOfKeys(params, state.parsedParams);

/** Finds the streams that an invalidation selects, and outdates their queries and their answers in progress. */
export class Invalidations implements TimerOwner {
  /** A code gets its index with its first query or invalidation, and loses it with its last stream. */
  private readonly indexes = new Map<number, ParamsIndex<Stream>>();
  private readonly recent: Recent[] = [];
  /** The latest invalidation that `recent` no longer has. */
  private forgotten: Recent | undefined = undefined;
  /** The IDs in `recent`, each with whether it has reached all of its streams. */
  private readonly applied = new Map<number, boolean>();
  private readonly queries = new Set<Stream>();
  /** Runs while a cluster node has queries. */
  private readonly timer = new Timer(this);
  private ticks = 0;

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
  ) {}

  opened(stream: Stream): void {
    if (this.indexes.size > 0) this.indexes.get(stream.code)?.set(stream, valuesOfStream(stream));
  }

  closed(stream: Stream): void {
    const index = this.indexes.size > 0 ? this.indexes.get(stream.code) : undefined;
    if (index === undefined) return;
    this.queries.delete(stream);
    index.delete(stream);
    if (index.size === 0) this.indexes.delete(stream.code);
    if (this.queries.size === 0) this.core.context.timers.stop(this.timer);
  }

  private indexOf(code: number): ParamsIndex<Stream> {
    const known = this.indexes.get(code);
    if (known !== undefined) return known;
    const index = new ParamsIndex<Stream>();
    for (const stream of this.registry.streamsOf(code)) index.set(stream, valuesOfStream(stream));
    if (index.size > 0) this.indexes.set(code, index);
    return index;
  }

  /** Returns the number of queries that this dispatcher has asked a provider to run again. */
  async apply(invalidation: Invalidation): Promise<number> {
    const { code, pattern, id } = invalidation;
    const { core, registry } = this;
    this.remember({ ...invalidation, generation: core.nextGeneration(), at: core.now() });
    const streams = pattern.size === 0 ? [...registry.streamsOf(code)] : this.indexOf(code).select(pattern);
    let queries = 0;
    core.bulkTasks.each(streams.values(), (stream) => {
      if (stream.isClosed) return;
      outdateStream(stream, id);
      if (stream.freshness !== undefined && !stream.isNumberedElsewhere) queries++;
    });
    await core.bulkTasks.settled();
    if (this.applied.has(id)) this.applied.set(id, true);
    return queries;
  }

  /** Whether every stream here has been outdated by this invalidation, or was opened after it. */
  hasApplied(id: number): boolean {
    return this.applied.get(id) === true;
  }

  private remember(invalidation: Recent): void {
    if (invalidation.id !== NO_ID) this.applied.getOrInsert(invalidation.id, false);
    if (this.recent.push(invalidation) < 2 * MAX_RECENT) return;
    this.forgotten = this.recent[MAX_RECENT - 1];
    for (const { id } of this.recent.splice(0, MAX_RECENT)) this.applied.delete(id);
  }

  /** Handles PARSED from a provider or an upstream dispatcher. */
  parsed(upstream: Upstream, session: Session, batch: Uint8Array, at: number): void {
    const fields = session.decode(payload.upstream, batch, at);
    if (fields === undefined) return;
    const stream = streamOf(upstream);
    const isQuery = readU53(batch, at + OFFSET.sequence) === 1;
    if (isQuery && upstream.provider.relay === undefined && !retainsState(stream)) {
      const message = `service ${stream.code} needs "keep": "last" for the provideQuery of a value`;
      stream.end({ code: 'OPTION_INVALID', message });
      return;
    }
    const parsedParams = paramsKey(fields.params);
    const hasChanged = parsedParams !== stream.state.parsedParams;
    stream.ensureState().parsedParams = parsedParams;
    if (hasChanged) this.opened(stream);
    const isKnownQuery = stream.freshness !== undefined;
    if (isQuery && !isKnownQuery) this.addQuery(stream);
    if (isQuery) stream.freshness!.declare(upstream);
    if (!hasChanged && isKnownQuery) return;
    this.catchUp(stream, upstream);
    if (isQuery) announceQueryToAll(stream);
  }

  private addQuery(stream: Stream): void {
    stream.ensureState().freshness = new Freshness(stream);
    this.indexOf(stream.code);
    this.queries.add(stream);
    if (this.registry.placement !== undefined && !this.timer.active)
      this.core.context.timers.start(this.timer, UNCERTAIN_DECISION_INTERVAL);
  }

  /**
   * Applies the invalidations that have arrived since a request was sent, and before its provider's report. The owner of a
   * query may also have answered before an earlier one reached it, so the node asks it to confirm those.
   */
  private catchUp(stream: Stream, { generation, startedAt, provider }: Upstream): void {
    const { recent, forgotten } = this;
    const since = provider.isNode && stream.freshness !== undefined ? startedAt - MAX_SKEW : Number.POSITIVE_INFINITY;
    const isMissed = (each: Recent | undefined) =>
      each !== undefined && (each.at > since || isNewerGeneration(each.generation, generation));
    if (!isMissed(recent.at(-1))) return;
    const values = valuesOfStream(stream);
    const missed = recent
      .slice(recent.findLastIndex((each) => !isMissed(each)) + 1)
      .filter(({ code, pattern }) => code === stream.code && selects(pattern, values));
    if (isMissed(forgotten) || missed.length > MAX_IDS) outdateStream(stream, NO_ID);
    else for (const { id } of missed) outdateStream(stream, id);
  }

  /** Called when a provider has accepted a request. Unless it has declared a query, the stream no longer is one. */
  accepted(stream: Stream): void {
    const { freshness } = stream;
    if (freshness === undefined || freshness.hasUpstream) return;
    stream.ensureState().freshness = undefined;
    this.queries.delete(stream);
    freshness.retire();
  }

  /** Runs all queries again, because this node may have missed an invalidation. */
  rerunAll(): void {
    this.rerun([...this.queries]);
  }

  private rerun(queries: Stream[]): void {
    this.core.bulkTasks.each(queries.values(), ({ freshness, isClosed }) => {
      if (!isClosed && freshness?.isRelayed === false) freshness.outdate(NO_ID);
    });
  }

  onTimer(): void {
    const areAllDue = (++this.ticks * UNCERTAIN_DECISION_INTERVAL) % OVERDUE_AFTER === 0;
    if (this.registry.placement?.mayMissInvalidations)
      this.rerun([...this.queries].filter(({ service }) => areAllDue || service.definition.isAuthorizer));
    this.core.context.timers.start(this.timer, UNCERTAIN_DECISION_INTERVAL);
  }
}

export function outdateStream(stream: Stream, id: number): void {
  if (stream.freshness !== undefined) stream.freshness.outdate(id);
  else if (stream.service.definition.isAuthorizer) decideAgain(stream);
  else outdate(stream);
}

/** A handler that is no query can only be asked again by a new request. Its decision allows nothing meanwhile. */
function decideAgain(stream: Stream): void {
  const { firstUpstream } = stream;
  if (firstUpstream !== undefined) refetch(stream, firstUpstream, 'deciding again after an invalidation');
}
