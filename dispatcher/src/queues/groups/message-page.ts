import { TrunklineError } from '@trunkline/proto';
import { RecordReader, RecordWriter } from '../storage/record-bytes.js';

/** A page has the states of so many consecutive messages. */
export const PAGE_MESSAGES = 2048;
export const pageOf = (sequence: number): number => Math.floor(sequence / PAGE_MESSAGES);

/** What a group makes of a message. */
export const State = {
  /** Not read yet, or in flight. A restart takes those that were read for messages to deliver again. */
  OPEN: 0,
  SETTLED: 1,
  /** Delivered before new messages. */
  READY: 2,
  DELAYED: 3,
  /** On its way to the dead letter queue. */
  DEAD: 4,
  /** A dead letter in a commit under way. The page in the same commit has it as settled. */
  MOVING: 5,
} as const;

/** Added to the state of a message that was read and never delivered. */
const FRESH = 8;
const STATE = 7;
const STATES = 6;

const ALL_SETTLED = new Uint8Array(PAGE_MESSAGES).fill(State.SETTLED);

/** Bits of a run in the record of a page. */
const HAS_COUNT = 16;
const HAS_DUE = 32;

/** The states of consecutive messages of a group, how often each was delivered in vain, and when delayed ones are due. */
export class MessagePage {
  /** Number of messages in each state. */
  readonly tally = new Uint16Array(STATES);
  private states = new Uint8Array(PAGE_MESSAGES);
  /** Deliveries of each message that count. Undefined while all are 0, as the times are. */
  private counts: Uint32Array | undefined = undefined;
  private dues: Float64Array | undefined = undefined;

  constructor() {
    this.tally[State.OPEN] = PAGE_MESSAGES;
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

  set(offset: number, state: number, fresh = false): void {
    const { tally, states } = this;
    tally[states[offset]! & STATE]!--;
    tally[state]!++;
    states[offset] = fresh ? state | FRESH : state;
  }

  setCount(offset: number, count: number): void {
    if (count === 0 && this.counts === undefined) return;
    this.counts ??= new Uint32Array(PAGE_MESSAGES);
    this.counts[offset] = count;
  }

  setDue(offset: number, due: number): void {
    this.dues ??= new Float64Array(PAGE_MESSAGES);
    this.dues[offset] = due;
  }

  /** Whether every message is settled. Such a page takes no memory for its messages. */
  get isSettled(): boolean {
    if (this.tally[State.SETTLED] !== PAGE_MESSAGES) return false;
    this.states = ALL_SETTLED;
    this.counts = undefined;
    this.dues = undefined;
    return true;
  }

  /** The first message from `offset` on that is not settled; `PAGE_MESSAGES` if there is none. */
  firstOpen(offset: number): number {
    if (this.isSettled) return PAGE_MESSAGES;
    let next = offset;
    while (next < PAGE_MESSAGES && (this.states[next]! & STATE) === State.SETTLED) next++;
    return next;
  }

  /** The end of the messages from `offset` on with the same state, the same count and without a break up to `end`. */
  endOfRun(offset: number, end: number): number {
    const { states, counts } = this;
    const state = states[offset];
    const count = this.countOf(offset);
    let next = offset + 1;
    while (next < end && states[next] === state && (counts === undefined || counts[next] === count)) next++;
    return next;
  }

  /** What a restart has to know, in runs of equal messages from `offset` on. Undefined if that is nothing. */
  encode(offset: number): Uint8Array | undefined {
    const writer = new RecordWriter().integer(1).integer(offset);
    let last = 0;
    let empty = true;
    for (let at = offset; at < PAGE_MESSAGES; ) {
      const state = this.storedState(at);
      const count = state === State.SETTLED ? 0 : this.countOf(at);
      const due = state === State.DELAYED || state === (State.DELAYED | FRESH) ? this.dueOf(at) : 0;
      let end = at + 1;
      while (end < PAGE_MESSAGES && this.isEqual(end, state, count, due)) end++;
      if (state !== State.OPEN || count > 0) empty = false;
      writer.integer(end - at).integer(state | (count > 0 ? HAS_COUNT : 0) | (due > 0 ? HAS_DUE : 0));
      if (count > 0) writer.integer(count);
      if (due > 0) {
        // times of neighbours are close to each other, in either direction
        writer.integer(due >= last ? 2 * (due - last) : 2 * (last - due) - 1);
        last = due;
      }
      at = end;
    }
    return empty ? undefined : writer.finish();
  }

  private storedState(offset: number): number {
    const state = this.states[offset]!;
    const kind = state & STATE;
    if (kind === State.MOVING) return State.SETTLED;
    return kind === State.READY || kind === State.DEAD ? state & FRESH : state;
  }

  private isEqual(offset: number, state: number, count: number, due: number): boolean {
    if (this.storedState(offset) !== state) return false;
    if (state === State.SETTLED) return true;
    return this.countOf(offset) === count && (due === 0 || this.dueOf(offset) === due);
  }

  /** @throws TrunklineError STORE_DAMAGED */
  static decode(bytes: Uint8Array): MessagePage {
    const page = new MessagePage();
    const reader = new RecordReader(bytes);
    reader.integer();
    let last = 0;
    for (let at = reader.integer(); !reader.done; ) {
      const length = reader.integer();
      const kind = reader.integer();
      const count = kind & HAS_COUNT ? reader.integer() : 0;
      const step = kind & HAS_DUE ? reader.integer() : 0;
      if (kind & HAS_DUE) last += step % 2 === 0 ? step / 2 : -(step + 1) / 2;
      if (length === 0 || at + length > PAGE_MESSAGES || (kind & STATE) > State.DELAYED) {
        throw new TrunklineError('STORE_DAMAGED', 'the states of messages cannot be read');
      }
      for (const end = at + length; at < end; at++) {
        page.set(at, kind & STATE, (kind & FRESH) !== 0);
        page.setCount(at, count);
        if (kind & HAS_DUE) page.setDue(at, last);
      }
    }
    return page;
  }
}

/** Stands for every page without a message that is not settled: behind one that waits for days there are very many. */
export const SETTLED_PAGE = new MessagePage();
for (let offset = 0; offset < PAGE_MESSAGES; offset++) SETTLED_PAGE.set(offset, State.SETTLED);
