import {
  Flag,
  messageKey,
  metaStart,
  OFFSET,
  type payload,
  readU32,
  sameBytes,
  Timer,
  type TimerOwner,
  writeU32,
} from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { History } from '../../streams/retained/history.js';
import { deleteKeys, inject, reportEvictedKeys } from '../../streams/retained/outdated-keys.js';
import { createHistory, isHistoryOf } from '../../streams/retained/retention.js';
import { isTombstone } from '../../streams/retained/tombstones.js';
import { reportUnknownGap, servesEvents } from '../../streams/status/continuity.js';
import { streamOf } from '../../streams/status/upstream-events.js';
import type { Stream } from '../../streams/stream.js';
import { abandonLoad } from './loading.js';
import type { RelayRequest } from './relay-request.js';

/** Time between a loss and the repeated request, in ms. It limits the snapshots that an overloaded link must carry. */
const DELAY = 500;

const NO_RETENTION = { keep: { mode: 'last' }, maxBytes: 0 } as const;

/** Repeats the requests of one relay whose streams need the snapshot again (PROTOCOL.md §28.4). */
export class Resyncs implements TimerOwner {
  private readonly due = new Set<RelayRequest>();
  private readonly timer = new Timer(this);

  /** @param send Sends the repeated request. */
  constructor(
    private readonly core: Core,
    private readonly send: (request: RelayRequest) => void,
  ) {}

  /** Schedules the repetition of an accepted request, if its stream needs it. */
  schedule(request: RelayRequest): void {
    // The snapshot of a dispatcher that is still loading would lack keys. Its LOAD message schedules the request again.
    if (request.line === 0 || request.isLoading || !streamOf(request.upstream).history?.needsResync) return;
    this.due.add(request);
    if (!this.timer.active) this.core.context.timers.start(this.timer, DELAY);
  }

  onTimer(): void {
    this.core.bulkTasks.each([...this.due].values(), (request) => {
      if (this.due.delete(request) && request.resync === undefined) this.repeat(request);
    });
  }

  private repeat(request: RelayRequest): void {
    const stream = streamOf(request.upstream);
    if (!stream.history?.needsResync) return;
    if (request.reading || request.isLoading) this.schedule(request);
    else {
      this.send(request);
      request.resync = 'requested';
    }
  }

  /** Handles the ACCEPTED of a repeated request. */
  begin(request: RelayRequest, { snapshot, partial, table }: payload.KeyedAccepted): void {
    const stream = streamOf(request.upstream);
    const isComplete = table === true || partial !== true || (snapshot && !stream.isTable);
    // If a reload has turned retention off meanwhile, the snapshot is read only to be discarded.
    request.resync = new Resync(stream, stream.history ?? NO_RETENTION, isComplete);
    if (!snapshot) this.end(request, request.resync);
  }

  end(request: RelayRequest, resync: Resync): void {
    resync.apply();
    request.hasKeptRows = resync.hasKeptRows;
    abandonLoad(request);
    streamOf(request.upstream).completeness?.review();
    this.stop(request);
    this.schedule(request);
  }

  stop(request: RelayRequest): void {
    if (request.resync instanceof Resync) request.resync.close();
    request.resync = undefined;
    if (this.due.delete(request) && this.due.size === 0) this.core.context.timers.stop(this.timer);
  }
}

/**
 * A snapshot that was fetched again after responses from an upstream dispatcher were lost. Without it, the retained
 * state would stay outdated for every later subscriber.
 */
export class Resync {
  /** Whether `apply` has kept rows that the snapshot lacks. */
  hasKeptRows = false;
  private readonly fresh: History;

  /** @param isComplete Whether the snapshot will have the upstream dispatcher's whole state. */
  constructor(
    private readonly stream: Stream,
    { keep, maxBytes }: Pick<History, 'keep' | 'maxBytes'>,
    private isComplete: boolean,
  ) {
    this.fresh = createHistory(keep, maxBytes, 0)!;
  }

  add(batch: Uint8Array, start: number, end: number): void {
    this.fresh.add(batch, start, end, this.stream.core.memory.retained);
  }

  /** Handles a GAP within the snapshot. */
  missed(): void {
    this.isComplete = false;
  }

  /** Brings the retained state up to date. The stream still needs a resync if a reload has changed `keep` meanwhile. */
  apply(): void {
    const { stream, fresh } = this;
    const { history, sequence } = stream;
    if (history === undefined || !isHistoryOf(history, fresh.keep, fresh.maxBytes)) return;
    const isComplete = this.isComplete && !fresh.isIncomplete;
    const { changed, absent } = compare(history, fresh);
    history.needsResync = false;
    if (!stream.isNumberedElsewhere) {
      // Subscribers may have received these responses or, for other keys, later ones. Answers and events have an order.
      const isOrdered = stream.answerLog !== undefined || (stream.isTable && servesEvents(stream));
      if (changed.length > 0 && isOrdered) reportUnknownGap(stream);
      for (const message of changed) writeU32(message, OFFSET.generation, stream.generation);
      inject(stream, changed);
      if (isComplete) {
        const gone = stream.completeness?.withoutDoubted(absent) ?? absent;
        this.hasKeptRows = gone.length < absent.length;
        deleteKeys(stream, gone);
        reportEvictedKeys(stream);
      }
    } else if (changed.length > 0 || (isComplete && (absent.length > 0 || history.isIncomplete))) {
      if (isComplete) stream.service.owner.recordRemovals(stream, absent);
      fresh.inherit(history, stream.sequence);
      history.report(stream.core.memory.retained, 0);
      stream.history = fresh;
      fresh.chargeTo(stream.service.totals);
      reportUnknownGap(stream);
    }
    if (isComplete) stream.history!.markComplete(sequence);
    else markIncomplete(stream);
  }

  close(): void {
    if (this.stream.history !== this.fresh) this.fresh.report(this.stream.core.memory.retained, 0);
  }
}

/**
 * Gives up on a retained state that cannot be fetched again. Snapshots then come with a gap. Current subscribers need one
 * even if the state was incomplete before, because they have received the keys that were evicted.
 */
function markIncomplete(stream: Stream): void {
  const history = stream.history!;
  history.needsResync = false;
  // Events are requested again without the earlier ones, so the marker of the current run does not complete the copy.
  history.markIncomplete(Math.max(stream.sequence, servesEvents(stream) ? history.restartedAt + 1 : 0));
  // Subscribers of events have had the gap for the loss itself.
  if (stream.isTable || !servesEvents(stream)) reportUnknownGap(stream);
  stream.completeness?.review();
}

/** Returns the responses in `fresh` that differ from the retained ones, and the retained keys that it lacks. */
function compare(retained: History, fresh: History): { changed: Uint8Array[]; absent: string[] } {
  const values = new Map<string, Uint8Array>();
  retained.visit(0, (message) => {
    if (!isTombstone(message)) values.set(messageKey(message, 0), message);
  });
  const changed: Uint8Array[] = [];
  fresh.visit(0, (message) => {
    const key = messageKey(message, 0);
    const value = values.get(key);
    values.delete(key);
    if (value === undefined ? !isTombstone(message) : !isSame(value, message)) changed.push(message);
  });
  return { changed, absent: retained.keep.mode === 'lastPerKey' ? [...values.keys()] : [] };
}

const CONTENT_FLAGS = Flag.JSON | Flag.REMOVED;
const contentOf = (message: Uint8Array) => message.subarray(metaStart(message, 0), readU32(message, 0));

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return (
    ((one[OFFSET.flags]! ^ other[OFFSET.flags]!) & CONTENT_FLAGS) === 0 && sameBytes(contentOf(one), contentOf(other))
  );
}
