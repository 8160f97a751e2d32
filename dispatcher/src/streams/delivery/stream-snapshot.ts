import {
  Flag,
  messageKey,
  OFFSET,
  payload,
  readU53,
  singleMessage,
  Type,
  writeU32,
  writeU53,
} from '@trunkline/proto/internal';
import type { Missed } from '../../peers/outbox/recipient.js';
import { type Snapshot, STEP_ROWS } from '../../peers/outbox/snapshot-source.js';
import type { AnswerLog } from '../answers/answer-log.js';
import { type ResponseReader, rowsToParse } from '../retained/response-source.js';
import { isTombstone, tombstoneFor } from '../retained/tombstones.js';
import { NOWHERE } from './announcements.js';
import type { Lane } from './lane.js';
import type { StreamMember } from './member.js';
import { passes } from './visible-keys.js';

/** Sends earlier responses to one subscription, as its filter shows them. */
abstract class FilteredResponses implements Snapshot {
  private missed: Missed | undefined = undefined;
  /** The current response, or the tombstone that stands in for it. */
  private selected: Uint8Array | undefined = undefined;
  /** Whether each key that has been sent so far still has a value. Only for lanes that track keys. */
  private sentKeys: Map<string, boolean> | undefined = undefined;
  /** Whether the subscriber may hold a key whose removal the lane cannot report. */
  private isUnsure = false;
  private reportedLosses = 0;
  /** Number of responses that the filter has examined in the current step, whether they matched or not. */
  private examined = 0;
  private readonly wanted = (message: Uint8Array): boolean => {
    if (this.examined >= STEP_ROWS) {
      // Stop the reader at this response without selecting it.
      this.selected = undefined;
      return true;
    }
    const { filter } = this.member.lane.options;
    if (filter !== undefined) this.examined += filter.usesBody ? rowsToParse(message) : 1;
    this.selected = this.isSkipped(message) ? undefined : this.select(message);
    return this.selected !== undefined;
  };

  constructor(
    protected member: StreamMember,
    private readonly reader: ResponseReader,
    /** The request that receives the responses, or 0 for all requests of the subscription. */
    readonly request: number,
    /** The position of a subscriber that has received responses before. */
    private readonly after: number | undefined,
  ) {}

  abstract address(target: Uint8Array, at: number): void;

  protected isSkipped(_message: Uint8Array): boolean {
    return false;
  }

  /** Returns the sequence number under which the subscriber would receive a response. */
  protected sequenceOf(message: Uint8Array): number {
    return readU53(message, OFFSET.sequence);
  }

  private select(message: Uint8Array): Uint8Array | undefined {
    const { keys, options, stream } = this.member.lane;
    const isMatch = passes(options.filter, message);
    const isRemoval = isTombstone(message);
    if (keys?.isActive !== true || (!isRemoval && (isMatch || !keys.removals))) return isMatch ? message : undefined;
    const key = messageKey(message, 0);
    const { after } = this;
    const wasSent = this.sentKeys?.get(key);
    const isShown = wasSent ?? (after !== undefined && keys.has(key));
    // The lane lists the keys that it has removed since the subscriber's position, unless it is younger than that.
    const isSure =
      wasSent !== undefined || after === undefined || Math.max(keys.since, stream.continuity.skippedUpTo) <= after;
    let selected: Uint8Array | undefined;
    if (!isRemoval) selected = isShown ? tombstoneFor(message, 0) : undefined;
    else
      selected = keys.tombstone(
        message,
        0,
        isShown ? 'shown' : isSure && stream.isTable ? 'hidden' : 'unknown',
        isMatch,
      );
    if (selected === undefined && !isSure) this.isUnsure = true;
    return selected;
  }

  /** Whether a later response for the same key can follow, so that the keys that were sent must be remembered. */
  protected abstract get repeatsKeys(): boolean;

  get isOver(): boolean {
    return this.reader.isOver || this.isCancelled;
  }

  /** An identical request can keep the subscription open, as when a table reloads. */
  private get isCancelled(): boolean {
    return this.request !== 0 && !this.member.hasRequest(this.request);
  }

  get code(): number {
    return this.member.code;
  }

  get isFiltered(): boolean {
    return this.member.lane.options.filter !== undefined;
  }

  get rows(): number {
    return this.reader.rows;
  }

  peek(): Uint8Array | undefined {
    if (this.isCancelled) return undefined;
    const message = this.reader.peek(this.wanted) && this.selected;
    if (message === undefined) this.examined = 0;
    return message;
  }

  advance(bytes: number): void {
    this.member.countSent(1, bytes);
    this.consume();
  }

  protected consume(): void {
    const { keys } = this.member.lane;
    const message = this.selected!;
    this.selected = undefined;
    this.reader.advance();
    if (keys?.isActive !== true || !this.repeatsKeys) return;
    const key = messageKey(message, 0);
    this.sentKeys ??= new Map();
    this.sentKeys.set(key, !isTombstone(message));
    if (this.member.index >= 0 && keys.listsShownKeys && !keys.has(key)) keys.show(key);
  }

  miss(message: Uint8Array): void {
    const sequence = this.sequenceOf(message);
    this.member.miss(1);
    this.missed ??= { count: 0, first: sequence, last: sequence };
    this.missed.count++;
    this.missed.last = sequence;
  }

  takeGap(): Uint8Array | undefined {
    const { missed, member } = this;
    if (missed === undefined) return this.takeHistoryGap();
    this.missed = undefined;
    member.unreported -= missed.count;
    return this.gap({ ...missed, reason: 'overflow' });
  }

  /** The gap must precede the next response, which moves the subscriber's position past its cause. */
  private takeHistoryGap(): Uint8Array | undefined {
    const losses = this.reader.losses + Number(this.isUnsure);
    if (losses === this.reportedLosses) return undefined;
    this.reportedLosses = losses;
    return this.gap({ ...NOWHERE, reason: 'history' });
  }

  /** Encodes a GAP that applies only to this request, even if identical requests share the subscription. */
  private gap(gap: Omit<payload.Gap, 'request'>): Uint8Array {
    const { code, lane, takesPositions } = this.member;
    const request = takesPositions ? this.request : 0;
    return singleMessage({ type: Type.GAP, code, line: lane.line }, payload.gap.encode({ ...gap, request }));
  }

  end(): Uint8Array[] {
    return [this.takeGap(), this.takeHistoryGap()].filter((gap) => gap !== undefined);
  }

  hold(): void {
    const { keys } = this.member.lane;
    if (keys?.listsShownKeys) keys.isBehind = true;
    this.reader.hold();
  }

  close(): void {
    this.reader.close();
  }
}

export interface SnapshotOptions {
  readonly request: number;
  /** The position of a subscriber that has received responses before. */
  readonly after: number | undefined;
  /** Whether delayed responses with lower sequence numbers may follow, so that a POSITION must end the snapshot. */
  readonly late: boolean;
  /** Whether the responses can include several for one key. */
  readonly repeatsKeys: boolean;
  /** Sequence numbers of the only responses to send. */
  readonly only: ReadonlySet<number> | undefined;
}

/** The snapshot for one request. */
export class StreamSnapshot extends FilteredResponses {
  /** The stream's generation and sequence number when the request was accepted. SNAPSHOT_END repeats them. */
  private readonly generation: number;
  private readonly sequence: number;
  private readonly position: number;

  constructor(
    member: StreamMember,
    reader: ResponseReader,
    private readonly options: SnapshotOptions,
  ) {
    super(member, reader, options.request, options.after);
    const { lane } = member;
    this.generation = lane.stream.generation;
    this.sequence = lane.stream.sequence;
    this.position = options.late ? lane.findPosition() : 0;
  }

  /** Sends the rest of the snapshot to the subscription to which a request with slow handlers has moved. */
  reassign(member: StreamMember): this {
    this.member = member;
    return this;
  }

  protected override get repeatsKeys(): boolean {
    return this.options.repeatsKeys;
  }

  protected override isSkipped(message: Uint8Array): boolean {
    return this.options.only?.has(readU53(message, OFFSET.sequence)) === false;
  }

  override address(target: Uint8Array, at: number): void {
    target[at + OFFSET.flags]! |= Flag.SNAPSHOT;
    writeU32(target, at + OFFSET.line, this.member.lane.line);
  }

  override end(): Uint8Array[] {
    const { generation, sequence, member } = this;
    const header = { code: member.code, line: member.lane.line, generation, sequence };
    const messages = super.end();
    messages.push(singleMessage({ type: Type.RESPONSE, ...header, flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END }));
    if (this.options.late) messages.push(singleMessage({ type: Type.POSITION, ...header, sequence: this.position }));
    return messages;
  }
}

/**
 * A cached answer for one subscription. The subscriber sees live responses, but they are read from the cache as credit
 * allows, like a snapshot.
 */
export class AnswerReplay extends FilteredResponses {
  /** Difference between the sequence numbers in the new stream and in the stream that produced the answer. */
  private readonly shift: number;

  constructor(member: StreamMember, log: AnswerLog) {
    super(member, log.read(0), 0, undefined);
    this.shift = member.lane.stream.sequence - log.dropped;
  }

  protected override get repeatsKeys(): boolean {
    return true;
  }

  protected override sequenceOf(message: Uint8Array): number {
    return super.sequenceOf(message) + this.shift;
  }

  override address(target: Uint8Array, at: number): void {
    const { line, stream } = this.member.lane;
    writeU32(target, at + OFFSET.line, line);
    writeU32(target, at + OFFSET.generation, stream.generation);
    writeU53(target, at + OFFSET.sequence, readU53(target, at + OFFSET.sequence) + this.shift);
  }

  /** Passes all responses to a lane at once, because a return handler must see them to choose their recipients. */
  passTo(lane: Lane): void {
    while (!this.isOver) {
      const copy = this.peek()?.slice();
      if (copy === undefined) continue;
      this.address(copy, 0);
      this.consume();
      lane.deliver(copy, 0, copy.length, 1);
    }
    this.close();
  }
}
