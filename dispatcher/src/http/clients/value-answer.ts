import { Flag, hiddenResult, LoadPhase, messageKey, OFFSET, payload, readU53, Type } from '@trunkline/proto/internal';
import { LOAD_WAIT } from '../../options/tables/streams.js';
import { selectsOneKey } from '../../protocol/direct-reads.js';
import { LOADING_REASON } from '../../streams/retained/load.js';
import type { Stream } from '../../streams/stream.js';
import type { StreamMessage } from './event-formats.js';
import type { LocalSession } from './local-session.js';
import { SingleAnswer, type SingleRequest } from './single-answer.js';

export interface ValueRequest extends SingleRequest {
  readonly hasOwnFilter: boolean;
  /** Whether the caller has named a `timeout`, for which it waits even if a complete table has no match. */
  readonly waitsForMatch: boolean;
  /** Whether only the last response of a completed stream is a value. */
  readonly wantsFinal: boolean;
}

/** Number of the newest values that are remembered. */
const MAX_VALUES = 16;

/** Waits for the newest value of a complete state, or for the first response of a stream that has no value. */
export class ValueAnswer extends SingleAnswer {
  /** The values by key, oldest first, because a tombstone can make an earlier value the newest. */
  private readonly values = new Map<string, StreamMessage>();
  private isInSnapshot = false;
  private phase: number = LoadPhase.COMPLETE;
  private loadingReason = LOADING_REASON;
  /** Whether the responses form an answer, whose value is the last of them. */
  private awaitsEnd = false;
  /** Runs until an answer of a stream that retains its responses is assumed to be endless. */
  private endTimer: NodeJS.Timeout | undefined = undefined;
  private isTable = false;
  /** Whether the filter selects one key of a table. */
  private isOneKey = false;
  /** Whether the provider has sent `last` since the request was accepted. */
  private isCurrent = false;
  /** Whether a value may exist although `last` is undefined. */
  private mayLackValue = false;
  private hasGap = false;
  private isDue = false;
  private isFiltered = false;

  constructor(
    session: LocalSession,
    protected override readonly request: ValueRequest,
  ) {
    super(session, request);
  }

  override control(type: number, batch: Uint8Array, at: number): void {
    if (type === Type.LOAD) {
      this.phase = readU53(batch, at + OFFSET.sequence);
      this.loadingReason = payload.readPayload(payload.status, batch, at).reason || LOADING_REASON;
    } else if (type === Type.GAP) this.hasGap = true;
    super.control(type, batch, at);
    this.decideSoon();
  }

  protected override accepted(accepted: payload.KeyedAccepted): void {
    super.accepted(accepted);
    const lane = this.request.member()?.lane;
    const filter = lane?.options.filter;
    this.isInSnapshot = accepted.snapshot;
    this.phase = accepted.loading === true ? LoadPhase.LOADING : LoadPhase.COMPLETE;
    this.isTable = accepted.table === true;
    this.isOneKey = this.isTable && selectsOneKey(filter);
    this.isFiltered = filter !== undefined;
    this.awaitsEnd = this.request.wantsFinal || accepted.answer === true;
    clearTimeout(this.endTimer);
    if (this.awaitsEnd && !this.request.wantsFinal && lane?.stream.history !== undefined)
      this.limitWaitForEnd(lane.stream);
  }

  /**
   * A service with `cache` may also have endless streams. If it retains responses, they are current values, so a stream
   * that has been open for `loadWait` is read like one without `cache`.
   */
  private limitWaitForEnd({ core, definition, since }: Stream): void {
    const remaining = since + (definition.loadWait ?? LOAD_WAIT) - core.roughNow();
    if (remaining <= 0) {
      this.awaitsEnd = false;
      return;
    }
    this.endTimer = setTimeout(() => {
      this.awaitsEnd = false;
      this.decideSoon();
    }, remaining).unref();
  }

  protected override settle(): void {
    super.settle();
    clearTimeout(this.endTimer);
  }

  protected override take(message: StreamMessage): void {
    if ((message.flags & Flag.SNAPSHOT_END) !== 0) this.isInSnapshot = false;
    else {
      const key = messageKey(message.batch, message.at);
      this.values.delete(key);
      if (!message.removed) this.values.set(key, message);
      // Holding every value of a large table would also hold its batches.
      if (this.values.size > MAX_VALUES) {
        this.values.delete(this.values.keys().next().value!);
        this.mayLackValue = true;
      }
      this.last = message.removed ? [...this.values.values()].at(-1) : message;
      this.isCurrent = !message.snapshot;
      if (this.request.wantsFinal && !message.removed) this.doubt = undefined;
    }
    this.decideSoon();
  }

  /** Decides after the messages that have arrived together, of which only the newest is the value. */
  private decideSoon(): void {
    if (this.isDue) return;
    this.isDue = true;
    queueMicrotask(() => {
      this.isDue = false;
      if (!this.isSettled && !this.isInSnapshot && this.status !== 'pending') this.decide();
    });
  }

  private decide(): void {
    const { phase, status } = this;
    if (this.awaitsEnd && (status !== 'stale' || this.endTimer === undefined)) return;
    if (this.last !== undefined) {
      const isReady = phase !== LoadPhase.LOADING || status === 'stale' || (this.isOneKey && this.isCurrent);
      if (isReady) this.answer();
      return;
    }
    if (this.isMissing && !this.request.waitsForMatch) this.answer();
  }

  /** Whether a complete table has no matching value. A key may still come if it is merely assumed to be complete. */
  private get isMissing(): boolean {
    if (this.isInSnapshot || this.awaitsEnd || this.mayLackValue || this.hasGap) return false;
    return this.isTable && this.phase === LoadPhase.COMPLETE && this.status === 'live';
  }

  protected override completed(isHidden: boolean): void {
    if ((this.last === undefined || this.request.wantsFinal) && this.doubt !== undefined) this.retryOrFail(this.doubt);
    else if (isHidden && this.last !== undefined && !this.request.hasOwnFilter) this.closed(hiddenResult());
    else this.answer();
  }

  protected override timedOut(): void {
    if (this.request.wantsFinal) {
      this.detach();
      this.timeOut('final response');
    } else if (this.last !== undefined && !this.isInSnapshot) this.answer('stale');
    else if (this.isMissing) this.answer();
    else {
      // A stream that has been accepted may only be quiet, and lingers for the next caller.
      if (this.status === 'pending') this.detach();
      this.timeOut('value', this.status === 'live' ? this.explanation : undefined);
    }
  }

  /** Why a live stream has no value, unless its provider has sent none. */
  private get explanation(): string | undefined {
    if (this.hasGap) return 'responses were lost, or the service has more keys than "keep" and "limits.maxKept" allow';
    const isExplained = this.isTable || this.loadingReason !== LOADING_REASON;
    if (isExplained && this.phase === LoadPhase.LOADING) return this.loadingReason;
    return this.isFiltered ? 'no response passes the filter of the request or role' : undefined;
  }
}
