import { Flag, isData, OFFSET, readU32, Type } from '../wire/header.js';
import type { Session } from './session.js';
import type { SessionContext, SessionEvents } from './session-types.js';
import { LONGEST_TURN, type Resumable } from './turns.js';

const BOUNDARY_FLAGS = Flag.FINAL | Flag.SNAPSHOT | Flag.SNAPSHOT_END;

/**
 * Number of messages between clock reads while their processing cost is unknown: initially, and when the line ID
 * changes.
 */
const INITIAL_STRETCH = 32;
/** Placeholder line ID for control messages, whose processing cost is always unknown. */
const CONTROL = -1;
/** Target duration of a stretch (the messages processed between two clock reads), in milliseconds. */
const STRETCH = LONGEST_TURN / 2;
/** Maximum factor by which the number of messages between two clock reads grows after fast processing. */
const GROWTH = 4;
/** Memory overhead of a deferred batch, in bytes. */
const ENTRY_BYTES = 256;

interface DeferredBatch {
  readonly batch: Uint8Array;
  /** 0-based index of this batch within the session. */
  readonly number: number;
  next: DeferredBatch | undefined;
}

/**
 * Passes a session's received messages to its owner, in order and in runs that are as long as possible. If processing
 * exceeds one time slice (`LONGEST_TURN`), the remaining messages are deferred to a later event-loop iteration.
 */
export class Incoming implements Resumable {
  /** Number of messages passed to the session's owner. */
  messages = 0;
  /** 0-based index of the current batch within the session (PROTOCOL.md M-26). */
  number = 0;
  /** Whether the peer's BYE is among the deferred messages, which means that no message is missing. */
  receivedBye = false;
  /** Number of batches received in this session. */
  private received = 0;
  private dispatching = false;
  /** The batch being processed. `at` is the offset of its next message. */
  private batch: Uint8Array | undefined = undefined;
  private at = 0;
  private first: DeferredBatch | undefined = undefined;
  private last: DeferredBatch | undefined = undefined;
  private waitingBytes = 0;
  /**
   * Limit on the size of the deferred batches. The peer may send one receive window plus one message without further
   * credit.
   */
  private readonly maxWaitingBytes: number;

  /** Maximum number of messages to process before the next clock read. */
  private stretch = INITIAL_STRETCH;
  /** Maximum number of messages to process before the next clock read when the line ID changes. */
  private unknown = INITIAL_STRETCH;
  /** Line ID of the last processed message. */
  private line = CONTROL;
  /** Whether the messages since the last clock read had several line IDs, so that the cost per line is unknown. */
  private mixed = false;

  constructor(
    private readonly session: Session,
    private readonly context: SessionContext,
    private readonly events: SessionEvents,
  ) {
    this.maxWaitingBytes = context.limits.receiveWindow + context.limits.maxMessage;
  }

  /** Whether received messages are deferred to a later time slice. */
  get behind(): boolean {
    return this.batch !== undefined && !this.dispatching;
  }

  /** Counts a dropped batch. */
  skip(): void {
    this.received++;
  }

  /**
   * Processes a batch with valid headers that was received at time `now`. Part of it may be deferred (see `behind`).
   */
  take(batch: Uint8Array, now: number): void {
    const number = this.received++;
    if (this.batch !== undefined) {
      this.wait({ batch, number, next: undefined }, now);
      return;
    }
    this.batch = batch;
    this.at = 0;
    this.number = number;
    if (this.dispatch(now, now + LONGEST_TURN)) this.context.turns.add(this);
  }

  private wait(entry: DeferredBatch, now: number): void {
    if (this.last === undefined) this.first = entry;
    else this.last.next = entry;
    this.last = entry;
    this.waitingBytes += entry.batch.length + ENTRY_BYTES;
    if (entry.batch[OFFSET.type] === Type.BYE) this.receivedBye = true;
    // Process the excess over the limit synchronously, so that the transport applies backpressure to a peer that keeps
    // sending.
    if (this.waitingBytes > this.maxWaitingBytes && !this.dispatching && !this.dispatch(now, now))
      this.context.turns.remove(this);
  }

  resume(until: number): boolean {
    return this.dispatch(this.context.clock.now(), until);
  }

  /** Drops the deferred messages when the session ends. */
  clear(): void {
    this.batch = undefined;
    this.first = undefined;
    this.last = undefined;
    this.waitingBytes = 0;
    this.context.turns.remove(this);
  }

  /** Processes messages inside the only try/catch on the receive path. An exception ends the session. */
  private dispatch(now: number, until: number): boolean {
    this.dispatching = true;
    try {
      return this.dispatchUntil(now, until);
    } catch (error) {
      this.clear();
      this.session.failed(error);
      return false;
    } finally {
      this.dispatching = false;
    }
  }

  /**
   * Processes messages until time `until`, and longer while the deferred batches exceed their limit. Returns true if
   * messages remain.
   */
  private dispatchUntil(began: number, until: number): boolean {
    let now = began;
    for (let { batch } = this; batch !== undefined; batch = this.batch) {
      const before = this.messages;
      this.dispatchStretch(batch);
      if (this.batch === undefined) return false;
      if (this.at === batch.length) this.next();
      const then = now;
      now = this.context.clock.now();
      this.adaptStretch(now - then, this.messages - before);
      if (now >= until && this.waitingBytes <= this.maxWaitingBytes) return this.batch !== undefined;
    }
    return false;
  }

  private next(): void {
    const entry = this.first;
    this.batch = entry?.batch;
    this.at = 0;
    if (entry === undefined) return;
    this.number = entry.number;
    this.waitingBytes -= entry.batch.length + ENTRY_BYTES;
    this.first = entry.next;
    if (this.first === undefined) this.last = undefined;
  }

  private dispatchStretch(batch: Uint8Array): void {
    let left = this.mixed && this.stretch > this.unknown ? this.unknown : this.stretch;
    const begin = this.at;
    this.mixed = false;
    while (this.at < batch.length && left > 0 && this.batch === batch) {
      const { at } = this;
      const type = batch[at + OFFSET.type]!;
      const line = isData(type) ? readU32(batch, at + OFFSET.line) : CONTROL;
      if (line !== this.line || line === CONTROL) {
        if (left > this.unknown) {
          // Stop at the change of line ID, so that the previous line's cost is measured separately.
          if (at > begin) return;
          left = this.unknown;
        }
        if (at > begin || line === CONTROL) this.mixed = true;
        this.line = line;
      }
      left -= line === CONTROL ? this.dispatchControl(batch, at, type) : this.dispatchRun(batch, at, type, line, left);
    }
  }

  private dispatchControl(batch: Uint8Array, at: number, type: number): number {
    this.messages++;
    this.at = at + readU32(batch, at);
    if (type >= Type.HELLO && type <= Type.CREDIT) this.session.receiveOwn(batch, at, type);
    else this.events.onControl(this.session, type, batch, at);
    return 1;
  }

  /**
   * Passes on the longest run of up to `max` messages with the same type, line ID and generation. Returns the number of
   * messages.
   */
  private dispatchRun(batch: Uint8Array, start: number, type: number, line: number, max: number): number {
    let end = start + readU32(batch, start);
    let count = 1;
    if ((batch[start + OFFSET.flags]! & BOUNDARY_FLAGS) === 0) {
      const generation = readU32(batch, start + OFFSET.generation);
      while (
        end < batch.length &&
        count < max &&
        batch[end + OFFSET.type] === type &&
        (batch[end + OFFSET.flags]! & BOUNDARY_FLAGS) === 0 &&
        readU32(batch, end + OFFSET.line) === line &&
        readU32(batch, end + OFFSET.generation) === generation
      ) {
        end += readU32(batch, end);
        count++;
      }
    }
    this.messages += count;
    this.at = end;
    this.events.onData(this.session, batch, start, end, count);
    return count;
  }

  /** Adapts the number of messages between clock reads, given that `count` messages took `elapsed` milliseconds. */
  private adaptStretch(elapsed: number, count: number): void {
    const fits = elapsed > 0 ? Math.max(1, Math.floor((count * STRETCH) / elapsed)) : Number.POSITIVE_INFINITY;
    if (fits < this.stretch) this.stretch = fits;
    else if (count >= this.stretch) this.stretch = Math.min(fits, this.stretch * GROWTH);
    // Shrink immediately after expensive messages but grow slowly, because cheap and expensive lines may alternate.
    if (fits < this.unknown) this.unknown = fits;
    else if (this.unknown < INITIAL_STRETCH) this.unknown++;
  }
}
