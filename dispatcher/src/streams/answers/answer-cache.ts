import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { ParamsIndex } from '../../core/params-index.js';
import { type ParamValues, valuesOfKeys } from '../../core/params-pattern.js';
import { TextMap } from '../../core/text-map.js';
import { type Ending, isSuccess } from '../../providers/upstream.js';
import { AnswerReplay } from '../delivery/stream-snapshot.js';
import type { ServiceOwner } from '../services.js';
import { CACHED, updateStatus } from '../status/stream-status.js';
import type { Stream } from '../stream.js';
import type { AnswerLog } from './answer-log.js';
import { type Numbering, numberingOf, restoreNumbering } from './numbering.js';

/** Maximum number of expired answers that are removed per event-loop iteration. */
const MAX_EXPIRED_PER_TURN = 10_000;

interface Answer {
  readonly code: number;
  readonly params: string;
  readonly parsedParams: string;
  readonly log: AnswerLog;
  readonly numbering: Numbering;
  readonly ending: Ending;
  readonly expiresAt: number;
  /** The last response, once a caller has asked for it alone. */
  last?: Uint8Array | undefined;
}

const keyOf = ({ code, params }: Pick<Stream, 'code' | 'params'>): string => `${code} ${params}`;

/**
 * Caches the completed answers of one service with the option `cache`. Answers are stored before any filter is applied,
 * and are replayed through a new stream, so each subscriber's filter, role and delivery mode apply as usual.
 */
export class AnswerCache implements TimerOwner {
  private readonly byKey = new TextMap<Answer>();
  /** All answers have the same lifetime, so the oldest expires first. */
  private readonly byAge = new Set<Answer>();
  /** A code gets its index with its first invalidation that has params, and loses it with its last answer. */
  private readonly indexes = new Map<number, ParamsIndex<Answer>>();
  private readonly timer = new Timer(this);

  constructor(
    private readonly core: Core,
    /** How long a completed answer is served, in ms. */
    private readonly lifetime: number,
    private readonly owner: Pick<ServiceOwner, 'placement'>,
  ) {}

  /**
   * Starts serving the stream's answer, if it is whole and live, and the provider has ended the stream successfully.
   */
  complete(stream: Stream, ending: Ending): void {
    const { code, params, answerLog: log } = stream;
    if (log?.destination !== this || !log.isWhole || log.count === 0 || !isSuccess(ending)) return;
    // A stale answer would be served as live, and a detached one is older than any other.
    if (stream.status === 'stale' || (stream.isDetached && this.unexpired(stream) !== undefined)) return;
    const previous = this.byKey.get(keyOf(stream));
    if (previous !== undefined) this.remove(previous);
    const numbering = numberingOf(stream, log);
    const { parsedParams } = stream.state;
    const answer = { code, params, parsedParams, log, numbering, ending, expiresAt: this.core.now() + this.lifetime };
    log.retain();
    log.onEvicted = () => this.remove(answer);
    this.byKey.set(keyOf(answer), answer);
    this.byAge.add(answer);
    this.indexes.get(code)?.set(answer, valuesOfKeys(params, parsedParams));
    if (!this.timer.active) this.core.context.timers.start(this.timer, this.lifetime);
  }

  get size(): number {
    return this.byAge.size;
  }

  /** Whether nothing is served, because an answer may have been invalidated without this node's knowledge. */
  get isSuspended(): boolean {
    return this.owner.placement?.mayMissInvalidations === true;
  }

  has(stream: Stream): boolean {
    return this.find(stream) !== undefined;
  }

  private find(stream: Stream): Answer | undefined {
    // A recorded stream stays open without subscribers, and exists to receive new responses.
    if (stream.status !== 'pending' || stream.served || stream.pinned || stream.hasBegun) return undefined;
    return this.isSuspended ? undefined : this.unexpired(stream);
  }

  private unexpired(request: Pick<Stream, 'code' | 'params'>): Answer | undefined {
    const answer = this.byKey.get(keyOf(request));
    return answer !== undefined && answer.expiresAt > this.core.roughNow() ? answer : undefined;
  }

  /** Returns the last response of the answer to a request, numbered as `serve` would number it. */
  lastResponse(request: Pick<Stream, 'code' | 'params'>): Uint8Array | undefined {
    const answer = this.unexpired(request);
    // An answer that did not begin its stream may have to be renumbered.
    if (answer?.log.dropped !== 0 || answer.ending.hidden || this.isSuspended) return undefined;
    answer.last ??= answer.log.lastResponse();
    return answer.last;
  }

  /** Answers and ends a new stream from the cache. Returns false if the cache has no answer for the stream. */
  serve(stream: Stream): boolean {
    const answer = this.find(stream);
    if (answer === undefined) return false;
    restoreNumbering(stream, answer.numbering);
    replayAnswer(stream, answer.log, answer.ending);
    return true;
  }

  /** Removes the answers of a service code that a pattern selects, or all of them. Returns their number. */
  invalidate(code: number, pattern?: ParamValues): number {
    const answers = pattern?.size ? this.indexOf(code).select(pattern) : this.answersOf(code);
    for (const answer of answers) this.remove(answer);
    return answers.length;
  }

  private answersOf(code: number): Answer[] {
    return [...this.byAge].filter((answer) => answer.code === code);
  }

  private indexOf(code: number): ParamsIndex<Answer> {
    const known = this.indexes.get(code);
    if (known !== undefined) return known;
    const index = new ParamsIndex<Answer>();
    for (const answer of this.answersOf(code)) index.set(answer, valuesOfKeys(answer.params, answer.parsedParams));
    if (index.size > 0) this.indexes.set(code, index);
    return index;
  }

  /** Counts the answers of all codes that fail a test. */
  countOthers(isKept: (code: number) => boolean): number {
    let count = 0;
    for (const { code } of this.byAge) if (!isKept(code)) count++;
    return count;
  }

  /** Removes the answers of all codes that fail a test. */
  keepCodes(isKept: (code: number) => boolean): void {
    for (const answer of this.byAge) if (!isKept(answer.code)) this.remove(answer);
  }

  private remove(answer: Answer): void {
    this.byKey.delete(keyOf(answer));
    this.byAge.delete(answer);
    const index = this.indexes.get(answer.code);
    index?.delete(answer);
    if (index?.size === 0) this.indexes.delete(answer.code);
    answer.log.onEvicted = undefined;
    answer.log.release();
  }

  onTimer(): void {
    const now = this.core.now();
    let removed = 0;
    for (const answer of this.byAge) {
      if (answer.expiresAt > now || removed++ === MAX_EXPIRED_PER_TURN) {
        this.core.context.timers.start(this.timer, Math.max(0, answer.expiresAt - now));
        return;
      }
      this.remove(answer);
    }
  }

  clear(): void {
    this.core.context.timers.stop(this.timer);
    for (const answer of this.byAge) this.remove(answer);
  }
}

/** Sends the answer of another stream to a pending stream that has no provider, and ends it. */
function replayAnswer(stream: Stream, log: AnswerLog, ending: Ending): void {
  stream.generation = stream.core.nextGeneration();
  // The responses look live, but make up a state only once all of them have arrived.
  stream.ensureCompleteness();
  if (stream.specialLanes !== undefined) stream.specialLanes.result = log.lastResult();
  updateStatus(stream, CACHED);
  for (const lane of stream.allLanes()) {
    if (lane.delaysResponses) new AnswerReplay(lane.members[0]!, log).passTo(lane);
    else for (const member of lane.members) member.sendSnapshot(new AnswerReplay(member, log));
  }
  stream.sequence += log.count;
  stream.end(ending);
}
