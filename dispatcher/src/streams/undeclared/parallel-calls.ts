// A call that has outlasted a caller may hang or merely be slow, and nothing tells the two apart. So the request gets a
// new call while the old one continues, and a call that succeeds also answers the later ones (PROTOCOL.md §32).
// Add no rule here: a service that they do not suit should declare `serves`.

import { OFFSET, readU32, readU53, Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { type Ending, isSuccess } from '../../providers/upstream.js';
import { replayAnswer } from '../answers/answer-cache.js';
import { AnswerLog } from '../answers/answer-log.js';
import { hasCall, hasOnlyCalls } from '../answers/call-rules.js';
import { warnOfCancelledCall } from '../answers/call-warnings.js';
import { lastResult } from '../answers/results.js';
import { ProvidedState } from '../kinds/state.js';
import type { Stream } from '../stream.js';

/** Number of calls that continue without callers of their own. The second serves if the oldest hangs. */
const KEPT_CALLS = 2;
const MAX_CALLS = 8;
/**
 * Least time between the calls beyond the kept ones, in ms, because a handler may ignore its cancellation. It does not
 * grow, which would prolong an outage.
 */
const CALL_INTERVAL = 5000;
/**
 * Bounds of the time for which calls are kept after a caller's timeout, in ms. A hung call may hold a lock or connection
 * that the later ones need, so the time starts at that caller's wait. It doubles whenever it runs out, so that a slow
 * call finishes eventually.
 */
const MIN_KEEP = 1000;
const MAX_KEEP = 600_000;

/** Whether another dispatcher or node calls the provider, and so manages the parallel calls. */
export const isRelayed = ({ upstreams }: Stream): boolean =>
  upstreams.some(({ provider }) => provider.relay !== undefined);

/** The streams of one request, from the first timeout of a caller until all of them have closed. */
export class ParallelCalls implements TimerOwner {
  /** Oldest first. All but the last are detached. */
  private streams: Stream[] = [];
  private readonly lastResponses = new Map<Stream, Uint8Array>();
  private readonly keeping = new Timer(this);
  /** The length of the current or last period of keeping, in ms. */
  private keepFor = 0;
  private newestSince = 0;

  constructor(
    private readonly core: Core,
    private readonly onEmpty: () => void,
  ) {}

  add(stream: Stream): void {
    this.streams.push(stream);
    this.newestSince = this.core.roughNow();
    stream.stateAs(ProvidedState).parallel = this;
  }

  /** Removes a stream that has closed, or whose answer must not serve later callers. */
  remove(stream: Stream): void {
    this.streams = this.streams.filter((other) => other !== stream);
    this.lastResponses.delete(stream);
    stream.stateAs(ProvidedState).parallel = undefined;
    if (this.streams.length > 0) this.review();
    else {
      this.core.context.timers.stop(this.keeping);
      this.onEmpty();
    }
  }

  /**
   * Records that the newest call has outlasted a caller. Returns whether later callers may start another call.
   * @param waited The time for which that caller has waited, in ms.
   */
  outlasted(waited: number): boolean {
    const { core, streams } = this;
    if (!this.keeping.active) {
      this.keepFor = Math.min(Math.max(MIN_KEEP, waited, 2 * this.keepFor), MAX_KEEP);
      core.context.timers.start(this.keeping, streams[0]!.service.definition.deadline ?? this.keepFor);
    }
    if (streams.length <= KEPT_CALLS) return true;
    return streams.length < MAX_CALLS && core.roughNow() - this.newestSince >= CALL_INTERVAL;
  }

  /** Whether a stream stays open for the callers of later calls. */
  keeps(stream: Stream): boolean {
    const index = this.streams.indexOf(stream);
    return index < KEPT_CALLS && this.keeping.active && this.streams.slice(index + 1).some(hasCall);
  }

  /** Called for a stream that has no subscribers. */
  closeUnlessKept(stream: Stream): void {
    if (this.keeps(stream)) return;
    if (stream.isDetached) warnOfCancelledCall(stream);
    stream.close();
  }

  /** Closes the calls that nobody waits for. */
  review(): void {
    for (const stream of this.streams) if (stream.isDetached) stream.closeIfUnused();
  }

  onTimer(): void {
    this.review();
  }

  received(stream: Stream, buffer: Uint8Array, start: number, end: number): void {
    if (this.streams.length === 1 && !stream.isDetached && !hasCall(stream)) {
      // Nothing runs beside this stream any more, and it may be an endless one. A call that reports progress stays,
      // because the doubling would otherwise start over.
      this.remove(stream);
      return;
    }
    const last = lastResult(buffer, start, end);
    if (last !== undefined) this.lastResponses.set(stream, last);
  }

  /** Called before a stream ends. A failure concerns only its own callers. */
  complete(stream: Stream, ending: Ending): void {
    if (!isSuccess(ending) || stream.status === 'stale') return;
    const index = this.streams.indexOf(stream);
    const [older, later] = [this.streams.slice(0, index), this.streams.slice(index + 1)];
    const log = this.answerOf(stream);
    this.remove(stream);
    // An older call must not answer a caller that may have seen this newer answer.
    for (const other of older) {
      if (other.state.parallel === this) this.remove(other);
      if (!other.isClosed) other.closeIfUnused();
    }
    if (log === undefined) return;
    const isWhole = log === stream.answerLog || stream.messagesIn === 1;
    for (const other of later) if (other.service === stream.service && log.isWhole) serve(other, log, ending, isWhole);
    log.release();
  }

  /** Returns all responses of a stream if it has a log of them, or else its last. The caller releases the result. */
  private answerOf(stream: Stream): AnswerLog | undefined {
    const { answerLog, service, sequence } = stream;
    // A reload has emptied the cache since the call began.
    if (answerLog?.destination !== service.answers) return undefined;
    if (answerLog?.isWhole && answerLog.count > 0) {
      answerLog.retain();
      return answerLog;
    }
    const last = this.lastResponses.get(stream);
    // A loss or a new run of the handler after that response leaves the result unknown.
    if (last === undefined || readU53(last, OFFSET.sequence) !== sequence) return undefined;
    if (readU32(last, OFFSET.generation) !== stream.generation || stream.continuity.unknownGapAt === sequence)
      return undefined;
    const log = new AnswerLog(this.core.memory.cache, service, 0, undefined);
    log.add(last, 0, last.length, 1, last.length);
    return log;
  }
}

/** Cancels the call of a stream and ends it with another call's answer, unless a subscriber would miss responses. */
function serve(stream: Stream, log: AnswerLog, ending: Ending, isWhole: boolean): void {
  if (stream.isClosed || stream.pinned || isRelayed(stream)) return;
  const hasGap = !isWhole || stream.hasBegun;
  if (hasGap && (stream.isTable || !hasOnlyCalls(stream))) return;
  // The request's next handler must not wait for the cancelled one.
  if (!stream.isDetached) stream.service.owner.detach(stream);
  for (const upstream of stream.upstreams) stream.leaveUpstream(upstream, true);
  replayAnswer(stream, log, ending, hasGap);
}
