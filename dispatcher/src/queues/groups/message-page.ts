import { TrunklineError } from '@trunkline/proto';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** Number of consecutive messages whose delivery states are stored together in one block (a page). */
export const PAGE_MESSAGES = 2048;
export const pageOf = (sequence: number): number => Math.floor(sequence / PAGE_MESSAGES);

/** A message counts as failing once this many of its delivery attempts have failed. */
export const FAILING_AFTER = 3;

/** The states of a message within a consumer group. */
export const State = {
  /** The message is unread or awaits acknowledgement. Unacknowledged messages are redelivered after a restart. */
  OPEN: 0,
  SETTLED: 1,
  /** Waiting for redelivery, which takes priority over new messages. */
  READY: 2,
  DELAYED: 3,
  /** Waiting to be moved to the dead letter queue. */
  DEAD: 4,
  /**
   * The message is being written to the dead letter queue. The same commit marks it as finished in its original queue,
   * so the move is atomic.
   */
  MOVING: 5,
  /** Waiting for an earlier message with the same key. Stored like a ready message. See `KeyOrder`. */
  HELD: 6,
  /** Waiting to join its key in an ordered queue. Stored like a delayed message. See `KeySchedule`. */
  SCHEDULED: 7,
} as const;

/**
 * State flag for a message that the consumer group has read from the queue but never delivered, such as a delayed
 * message.
 */
const FRESH = 8;
const STATE = 7;
const STATES = 8;

const ALL_SETTLED = new Uint8Array(PAGE_MESSAGES).fill(State.SETTLED);

/** Flags in the run-length encoding of message states. They indicate that a delivery count, due time, place or wait follows. */
const HAS_COUNT = 16;
const HAS_DUE = 32;
const HAS_PLACE = 64;
const HAS_WAIT = 128;

/** Shared, because a page with many due times would grow a new buffer eight times in each commit. */
const pageWriter = new RecordWriter();

/** The states, failed delivery counts and due times of a fixed-size block of a consumer group's messages. */
export class MessagePage {
  /** Number of messages in each state. */
  readonly stateCounts = new Uint16Array(STATES);
  /** Number of unfinished messages with at least `FAILING_AFTER` failed delivery attempts. */
  failing = 0;
  /** No message before this index is ready. */
  private readyFrom = 0;
  private states = new Uint8Array(PAGE_MESSAGES);
  /** Failed delivery attempts per message. The array is allocated on first use. */
  private counts: Uint32Array | undefined = undefined;
  private dues: Float64Array | undefined = undefined;
  private places: Float64Array | undefined = undefined;
  private waits: Uint16Array | undefined = undefined;

  constructor() {
    this.stateCounts[State.OPEN] = PAGE_MESSAGES;
  }

  get memoryBytes(): number {
    const { states, counts, dues, places, waits } = this;
    const scheduling = (dues?.byteLength ?? 0) + (places?.byteLength ?? 0) + (waits?.byteLength ?? 0);
    return states.byteLength + (counts?.byteLength ?? 0) + scheduling;
  }

  stateOf(offset: number): number {
    return this.states[offset]! & STATE;
  }

  isFresh(offset: number): boolean {
    return (this.states[offset]! & FRESH) !== 0;
  }

  countOf(offset: number): number {
    return this.counts?.[offset] ?? 0;
  }

  dueOf(offset: number): number {
    return this.dues?.[offset] ?? 0;
  }

  placeOf(offset: number): number {
    return this.places?.[offset] ?? 0;
  }

  waitOf(offset: number): number {
    return this.waits?.[offset] ?? 0;
  }

  set(offset: number, state: number, fresh = false): void {
    const { stateCounts: tally, states } = this;
    if (this.isFailing(offset)) this.failing--;
    tally[states[offset]! & STATE]!--;
    if (state === State.READY && (tally[state] === 0 || offset < this.readyFrom)) this.readyFrom = offset;
    tally[state]!++;
    states[offset] = fresh ? state | FRESH : state;
    if (this.isFailing(offset)) this.failing++;
  }

  isFailing(offset: number): boolean {
    return this.counts !== undefined && this.counts[offset]! >= FAILING_AFTER && this.stateOf(offset) !== State.SETTLED;
  }

  setCount(offset: number, count: number): void {
    if (count === 0 && this.counts === undefined) return;
    this.counts ??= new Uint32Array(PAGE_MESSAGES);
    if (this.isFailing(offset)) this.failing--;
    this.counts[offset] = count;
    if (this.isFailing(offset)) this.failing++;
  }

  setDue(offset: number, due: number): void {
    this.dues ??= new Float64Array(PAGE_MESSAGES);
    this.dues[offset] = due;
  }

  setPlace(offset: number, place: number): void {
    this.places ??= new Float64Array(PAGE_MESSAGES);
    this.places[offset] = place;
  }

  setWait(offset: number, wait: number): void {
    this.waits ??= new Uint16Array(PAGE_MESSAGES);
    this.waits[offset] = wait;
  }

  /**
   * Whether the consumer group has finished with all messages in this block. If so, the getter also frees the block's
   * arrays.
   */
  get isSettled(): boolean {
    if (this.stateCounts[State.SETTLED] !== PAGE_MESSAGES) return false;
    this.states = ALL_SETTLED;
    this.counts = undefined;
    this.dues = undefined;
    this.places = undefined;
    this.waits = undefined;
    return true;
  }

  /** Returns the index of the first unfinished message at or after `offset`, or the block size if there is none. */
  firstOpen(offset: number): number {
    if (this.isSettled) return PAGE_MESSAGES;
    let next = offset;
    while (next < PAGE_MESSAGES && (this.states[next]! & STATE) === State.SETTLED) next++;
    return next;
  }

  /** Returns the index of the first ready message at or after `offset`, or the block size if there is none. */
  firstReady(offset: number): number {
    const { states } = this;
    let next = Math.max(offset, this.readyFrom);
    while (next < PAGE_MESSAGES && (states[next]! & STATE) !== State.READY) next++;
    if (offset <= this.readyFrom) this.readyFrom = next;
    return next;
  }

  /**
   * Returns the index of the first message after `offset` that has a different state or delivery count. The search
   * stops at `end`.
   */
  endOfRun(offset: number, end: number): number {
    const { states, counts } = this;
    const state = states[offset];
    const count = this.countOf(offset);
    let next = offset + 1;
    while (next < end && states[next] === state && (counts === undefined || counts[next] === count)) next++;
    return next;
  }

  /** Run-length encodes the message states from index `offset` on. Returns undefined if there is nothing to store. */
  encode(offset: number): Uint8Array | undefined {
    const writer = pageWriter.reset().integer(1).integer(offset);
    let last = 0;
    let empty = true;
    for (let at = offset; at < PAGE_MESSAGES;) {
      const state = this.storedState(at);
      const count = state === State.SETTLED ? 0 : this.countOf(at);
      const due = state === State.DELAYED || state === (State.DELAYED | FRESH) ? this.dueOf(at) : 0;
      const place = state === State.SETTLED ? 0 : this.placeOf(at);
      const wait = state === State.SETTLED ? 0 : this.waitOf(at);
      let end = at + 1;
      while (end < PAGE_MESSAGES && this.isEqual(end, state, count, due, place, wait)) end++;
      const scheduling = (due > 0 ? HAS_DUE : 0) | (place > 0 ? HAS_PLACE : 0) | (wait > 0 ? HAS_WAIT : 0);
      const kind = state | (count > 0 ? HAS_COUNT : 0) | scheduling;
      if (kind !== State.OPEN) empty = false;
      writer.integer(end - at).integer(kind);
      if (count > 0) writer.integer(count);
      if (due > 0) {
        // Store a zigzag-encoded delta, because adjacent due times are close but not ordered.
        writer.integer(due >= last ? 2 * (due - last) : 2 * (last - due) - 1);
        last = due;
      }
      if (place > 0) writer.integer(place);
      if (wait > 0) writer.integer(wait);
      at = end;
    }
    return empty ? undefined : writer.finish();
  }

  private storedState(offset: number): number {
    const state = this.states[offset]!;
    const kind = state & STATE;
    if (kind <= State.SETTLED) return state;
    if (kind === State.MOVING) return State.SETTLED;
    if (kind === State.SCHEDULED) return State.DELAYED | (state & FRESH);
    return kind === State.READY || kind === State.DEAD || kind === State.HELD ? state & FRESH : state;
  }

  private isEqual(offset: number, state: number, count: number, due: number, place: number, wait: number): boolean {
    if (this.storedState(offset) !== state) return false;
    if (state === State.SETTLED) return true;
    return (
      this.countOf(offset) === count &&
      this.placeOf(offset) === place &&
      this.waitOf(offset) === wait &&
      (due === 0 || this.dueOf(offset) === due)
    );
  }

  /**
   * Decodes a page record.
   * @throws TrunklineError STORE_DAMAGED if the record is malformed.
   */
  static decode(bytes: Uint8Array): MessagePage {
    const page = new MessagePage();
    const reader = new RecordReader(bytes);
    reader.integer();
    let last = 0;
    for (let at = reader.integer(); !reader.done;) {
      const length = reader.integer();
      const kind = reader.integer();
      const count = kind & HAS_COUNT ? reader.integer() : 0;
      const step = kind & HAS_DUE ? reader.integer() : 0;
      if (kind & HAS_DUE) last += step % 2 === 0 ? step / 2 : -(step + 1) / 2;
      const place = kind & HAS_PLACE ? reader.integer() : 0;
      const wait = kind & HAS_WAIT ? reader.integer() : 0;
      if (length === 0 || at + length > PAGE_MESSAGES || (kind & STATE) > State.DELAYED) {
        throw new TrunklineError('STORE_DAMAGED', 'the stored message states cannot be read');
      }
      for (const end = at + length; at < end; at++) {
        page.set(at, kind & STATE, (kind & FRESH) !== 0);
        page.setCount(at, count);
        if (kind & HAS_DUE) page.setDue(at, last);
        if (place > 0) page.setPlace(at, place);
        if (wait > 0) page.setWait(at, wait);
      }
    }
    return page;
  }
}

/**
 * Shared instance that stands in for every block of finished messages, to save memory. Many such blocks pile up behind
 * a message that is delayed for days.
 */
export const SETTLED_PAGE = new MessagePage();
for (let offset = 0; offset < PAGE_MESSAGES; offset++) SETTLED_PAGE.set(offset, State.SETTLED);
