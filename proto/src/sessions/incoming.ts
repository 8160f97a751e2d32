import { Flag, isData, OFFSET, readU32, Type } from '../wire/header.js';
import { DeltaBases } from './delta-bases.js';
import type { Session } from './session.js';
import type { SessionContext, SessionEvents } from './session-types.js';
import { LONGEST_TURN, type Resumable } from './turns.js';

const BOUNDARY_FLAGS = Flag.FINAL | Flag.SNAPSHOT | Flag.SNAPSHOT_END;

/**
 * Number of messages to process between checks of the elapsed time while the processing time per message is unknown. It
 * is unknown at the start, and whenever the next messages belong to a different subscription.
 */
const INITIAL_STRETCH = 32;
/** Placeholder used instead of a subscription's ID for control messages, whose processing time cannot be predicted. */
const CONTROL = -1;
/** Target interval between checks of the elapsed time while messages are being processed, in milliseconds. */
const STRETCH = LONGEST_TURN / 2;
/**
 * Maximum factor by which the number of messages processed between checks of the elapsed time can grow in one
 * adjustment.
 */
const GROWTH = 4;
/** Memory overhead of each received batch that waits to be processed, in bytes. */
const ENTRY_BYTES = 256;

interface DeferredBatch {
  readonly batch: Uint8Array;
  /** 0-based index of this batch within the session. */
  readonly number: number;
  readonly arrivedAt: number;
  next: DeferredBatch | undefined;
}

/**
 * Delivers a session's received messages in order, passing consecutive messages of one subscription in a single call.
 * If processing takes longer than one time slice (`LONGEST_TURN`), the remaining messages wait for a later event-loop
 * iteration.
 */
export class Incoming implements Resumable {
  /** Number of received messages that have been delivered for processing. */
  messages = 0;
  /** 0-based index of the current batch within the session (PROTOCOL.md M-26). */
  number = 0;
  /** Time at which the current batch arrived. */
  arrivedAt = 0;
  /**
   * Whether the peer's BYE has arrived and is waiting to be processed. If so, all earlier messages have arrived too.
   */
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
  /** Created by the first DELTA message. */
  private bases: DeltaBases | undefined = undefined;
  /**
   * Maximum size of the received batches that wait to be processed, in bytes. It is the most that flow control lets the
   * peer send: one receive window plus one message.
   */
  private readonly maxWaitingBytes: number;

  /** Maximum number of messages to process before checking the elapsed time again. */
  private stretch = INITIAL_STRETCH;
  /**
   * Maximum number of messages to process before checking the elapsed time, when the next messages belong to a
   * different subscription than the previous ones.
   */
  private unknown = INITIAL_STRETCH;
  /** Line ID (the header field that identifies the subscription) of the last processed message. */
  private line = CONTROL;
  /**
   * Whether messages of several subscriptions were processed since the elapsed time was last checked. If so, that time
   * cannot be attributed to one subscription.
   */
  private mixed = false;

  constructor(
    private readonly session: Session,
    private readonly context: SessionContext,
    private readonly events: SessionEvents,
  ) {
    this.maxWaitingBytes = context.limits.receiveWindow + context.limits.maxMessage;
  }

  /** Whether received messages are waiting to be processed in a later event-loop iteration. */
  get behind(): boolean {
    return this.batch !== undefined && !this.dispatching;
  }

  /** Whether no batch has arrived after the current one. */
  get isLatest(): boolean {
    return this.number + 1 === this.received;
  }

  /** Counts a malformed batch as received, so that the batch count still matches the count in the peer's heartbeats. */
  skip(): void {
    this.received++;
  }

  /**
   * Processes a validated batch that arrived at time `now`. If the time slice runs out, the remaining messages are
   * processed in a later event-loop iteration.
   */
  take(batch: Uint8Array, now: number): void {
    const number = this.received++;
    if (this.batch !== undefined) {
      this.wait({ batch, number, arrivedAt: now, next: undefined }, now);
      return;
    }
    this.batch = batch;
    this.at = 0;
    this.number = number;
    this.arrivedAt = now;
    if (this.dispatch(now, now + LONGEST_TURN)) this.context.turns.add(this);
  }

  private wait(entry: DeferredBatch, now: number): void {
    if (this.last === undefined) this.first = entry;
    else this.last.next = entry;
    this.last = entry;
    this.waitingBytes += entry.batch.length + ENTRY_BYTES;
    if (entry.batch[OFFSET.type] === Type.BYE) this.receivedBye = true;
    // If too many batches are waiting, process the excess immediately. No input is read in the meantime, which applies
    // backpressure to the peer.
    if (this.waitingBytes > this.maxWaitingBytes && !this.dispatching && !this.dispatch(now, now))
      this.context.turns.remove(this);
  }

  resume(until: number): boolean {
    return this.dispatch(this.context.clock.now(), until);
  }

  /** Drops the unprocessed messages when the session ends. */
  clear(): void {
    this.batch = undefined;
    this.first = undefined;
    this.last = undefined;
    this.waitingBytes = 0;
    this.bases = undefined;
    this.context.turns.remove(this);
  }

  /**
   * Processes received messages and ends the session if a callback throws. This is the only try/catch on the receive
   * path.
   */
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
   * Processes messages until time `until`, or longer if the backlog exceeds its size limit. Returns true if messages
   * remain.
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
    this.arrivedAt = entry.arrivedAt;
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
          // Stop where the next subscription's messages begin, so that processing time is measured per subscription.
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
    if (type === Type.DELTA && this.session.isInitiator) {
      this.bases ??= new DeltaBases();
      this.bases.announce(batch, at);
    } else if (type >= Type.HELLO && type < Type.ACCEPTED) this.session.receiveOwn(batch, at, type);
    else if (type === Type.MARKED && this.session.transit !== undefined)
      this.session.transit.endProbe(this.context.clock.now());
    else this.events.onControl(this.session, type, batch, at);
    return 1;
  }

  /**
   * Delivers up to `max` consecutive messages in one call, as long as their headers have the same type, line ID and
   * generation. Returns the number of messages delivered.
   */
  private dispatchRun(batch: Uint8Array, start: number, type: number, line: number, max: number): number {
    let end = start + readU32(batch, start);
    if (this.bases !== undefined && this.bases.step !== 0)
      return this.dispatchRebuilt(this.bases, batch.subarray(start, end));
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

  private dispatchRebuilt(bases: DeltaBases, response: Uint8Array): number {
    this.messages++;
    this.at += response.length;
    const whole = bases.take(response, this.context.limits.maxMessage);
    if (whole === undefined) this.session.rejectDeltas();
    else this.events.onData(this.session, whole, 0, whole.length, 1);
    return 1;
  }

  /**
   * Adjusts how many messages are processed before the elapsed time is checked again, given that the last `count`
   * messages took `elapsed` milliseconds.
   */
  private adaptStretch(elapsed: number, count: number): void {
    const fits = elapsed > 0 ? Math.max(1, Math.floor((count * STRETCH) / elapsed)) : Number.POSITIVE_INFINITY;
    if (fits < this.stretch) this.stretch = fits;
    else if (count >= this.stretch) this.stretch = Math.min(fits, this.stretch * GROWTH);
    // Adjust how many messages are processed between checks of the elapsed time. Lower that number immediately after
    // slow messages, but raise it gradually, because messages for fast and slow handlers may alternate.
    if (fits < this.unknown) this.unknown = fits;
    else if (this.unknown < INITIAL_STRETCH) this.unknown++;
  }
}
