import type { Link } from '../ports.js';
import { type Header, isData, OFFSET, type ResponseHeader, Type, writeResponseHeader } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { singleMessage } from '../wire/single-message.js';
import type { Flushable } from './flusher.js';
import { CREDIT_STEP } from './grants.js';
import { Outgoing } from './outgoing.js';
import type { SessionContext, SessionState } from './session-types.js';
import { STAMP_INTERVAL } from './transit.js';

/** Number of buffered bytes that triggers an immediate flush. */
const MAX_WAITING = 256 * 1024;
/**
 * Minimum size of a batch that is announced by a preceding heartbeat, in bytes. The announcement keeps the peer from
 * timing out during the transfer.
 */
const LONG_BATCH = 1024 * 1024;
/** Minimum interval at which batches that replace heartbeats carry the time, in milliseconds. */
const TIME_INTERVAL = 2500;

/** The sending half of a session. It batches outgoing messages and charges data messages against the peer's credit. */
export abstract class SendingEnd implements Flushable {
  state: SessionState = 'connecting';
  /** Maximum message size that the peer accepts, in bytes. */
  peerMaxMessage = 0;
  /** Remaining flow-control credit, in bytes. The last message sent can make it negative. */
  credit = 0;
  /**
   * Flow-control credit that is set aside while the peer is unresponsive, and restored when the peer responds again.
   */
  protected withheld = 0;
  messagesOut = 0;
  bytesOut = 0;
  protected readonly outgoing: Outgoing;
  private dirty = false;
  protected exhausted = false;
  /** Whether to call `onCredit` once more than half of the peer's receive window is free. */
  private awaitsHalf = false;
  protected creditLimit = 0;
  protected initialCredit = 0;
  /** @internal */
  batchesOut = 0;
  /** Whether the connecting side's heartbeats are paused (PROTOCOL.md §34.2). */
  protected isPaused = false;
  /**
   * Whether heartbeats carry this side's time, from which the peer measures their delay (PROTOCOL.md §36).
   * @internal
   */
  sendsTime = false;
  private timeSentAt = 0;

  constructor(
    readonly link: Link,
    protected readonly context: SessionContext,
  ) {
    this.outgoing = new Outgoing((link.inProcess ?? context).allocate);
  }

  /** Queues a control message, which needs no credit. */
  send(header: Header, bytes?: Uint8Array): void {
    if (this.state !== 'open') return;
    this.prepare(bytes?.length ?? 0);
    this.outgoing.message(header, bytes);
    this.messagesOut++;
    this.touch();
  }

  /** Queues a control message whose payload is in a scratch buffer. */
  sendWritten(header: Header, { bytes, length }: payload.Written): void {
    if (this.state !== 'open') return;
    this.prepare(length);
    this.outgoing.message(header, bytes, length);
    this.messagesOut++;
    this.touch();
  }

  /** Queues an encoded message in order, without waiting for credit. */
  sendEncoded(message: Uint8Array): void {
    if (this.state !== 'open') return;
    // A data message sent by this method does not wait for flow-control credit, but must still be deducted from it. The
    // receiver returns credit for every data message, so the two sides' counts would otherwise diverge.
    if (isData(message[OFFSET.type]!)) {
      this.sendData(message, 0, message.length, 1);
      return;
    }
    this.outgoing.append(message, 0, message.length);
    this.messagesOut++;
    this.touch();
  }

  /**
   * Queues consecutive data messages by reference, so `buffer` must not be modified afterwards. Check `credit` first.
   * @param size The credit that they use, which for a delta is the length of the rebuilt response.
   */
  sendData(buffer: Uint8Array, start: number, end: number, count: number, size = end - start): void {
    if (this.state !== 'open') return;
    this.outgoing.append(buffer, start, end);
    this.spend(size, count);
  }

  /**
   * Reserves `length` bytes for a data message and returns their offset in `target`, where the caller must write it
   * immediately. Returns -1 if there is no credit or the session is not open.
   */
  reserveData(length: number): number {
    if (this.credit <= 0 || this.state !== 'open') {
      this.exhausted = this.credit <= 0;
      return -1;
    }
    this.prepare(length);
    const at = this.outgoing.reserve(length);
    this.spend(length, 1);
    return at;
  }

  get target(): Uint8Array {
    return this.outgoing.target;
  }

  /**
   * Writes the header of a provider's data message at an offset that `reserveData` has returned.
   * @internal
   */
  writeResponseHeader(at: number, length: number, header: ResponseHeader): void {
    writeResponseHeader(this.outgoing.view, at, length, header);
  }

  private spend(bytes: number, count: number): void {
    this.credit -= bytes;
    if (this.credit <= 0) this.exhausted = true;
    this.messagesOut += count;
    this.touch();
  }

  /** Size of the peer's receive window, in bytes. */
  get peerWindow(): number {
    return this.initialCredit;
  }

  /** Number of data bytes sent that the peer has not consumed yet. Used to balance load within a group. */
  get outstanding(): number {
    // Never return a negative byte count, which could result from a peer granting more flow-control credit than it has
    // consumed.
    return Math.max(0, this.initialCredit - this.credit - this.withheld);
  }

  /** @internal The credit that has been used so far. Unlike `bytesOut`, it includes the batch that is being written. */
  get spentCredit(): number {
    return this.creditLimit - this.credit;
  }

  /**
   * Whether the peer has enough unprocessed data that processing it will make the peer grant more flow-control credit.
   */
  get hasBacklog(): boolean {
    return this.outstanding >= Math.min(CREDIT_STEP, this.initialCredit / 4);
  }

  /**
   * Prepares the send buffer for `length` more bytes. Flushes early when much data is buffered, so that the peer can
   * work in parallel.
   */
  private prepare(length: number): void {
    const { outgoing } = this;
    if (outgoing.bytes + length > MAX_WAITING && outgoing.bytes > 0) this.flush();
    if (outgoing.bytes === 0 && this.link.isDrained === true) outgoing.rewind();
  }

  /**
   * Schedules a flush. Sessions are flushed in the order of their first call.
   * @internal
   */
  touch(): void {
    if (this.dirty) return;
    this.dirty = true;
    this.context.flusher.add(this);
  }

  flush(): void {
    this.dirty = false;
    if (this.state !== 'open' || this.outgoing.bytes === 0) return;
    if (this.isPaused) {
      this.sentInPause();
      this.appendTime();
    }
    const { bytes } = this.outgoing;
    this.bytesOut += bytes;
    if (bytes >= LONG_BATCH) this.announce();
    else this.batchesOut += this.outgoing.flush(this.link);
    // Other sessions release their buffer with each heartbeat.
    if (this.link.inProcess !== undefined && this.target.length > 0) this.outgoing.rest();
  }

  /**
   * Flushes, and makes the transport write without waiting for further batches.
   * @internal
   */
  flushNow(): void {
    this.flush();
    this.link.flush?.();
  }

  protected abstract sentInPause(): void;

  /** An empty CREDIT can share a batch, whereas a heartbeat would cost another system call and a MARK an answer. */
  private appendTime(): void {
    if (!this.sendsTime || this.context.clock.now() - this.timeSentAt < TIME_INTERVAL) return;
    const message = singleMessage({ type: Type.CREDIT, generation: this.timestamp() });
    this.outgoing.append(message, 0, message.length);
  }

  /**
   * Queues the time unless it has been sent recently, so that the peer knows the age of the responses that follow.
   * @internal
   */
  stamp(now: number): void {
    if (now - this.timeSentAt >= STAMP_INTERVAL) this.send({ type: Type.CREDIT, generation: this.timestamp() });
  }

  private timestamp(): number {
    if (this.sendsTime) this.timeSentAt = Math.floor(this.context.clock.now());
    return this.timeSentAt >>> 0;
  }

  /** Flushes, announcing each large batch in a heartbeat so that the peer does not time out while receiving it. */
  private announce(): void {
    this.outgoing.flush({
      send: (batch) => {
        if (batch.length >= LONG_BATCH) this.sendHeartbeat({ nextBytes: batch.length });
        this.link.send(batch);
        this.batchesOut++;
      },
    });
  }

  /**
   * Whether more than half of the peer's receive window is free. A backlog is sent only while this is true, which
   * leaves the other half for urgent messages.
   */
  get isHalfFree(): boolean {
    return this.credit > this.initialCredit / 2;
  }

  /** Requests an `onCredit` call once more than half of the peer's receive window is free. */
  awaitHalf(): void {
    this.awaitsHalf = true;
  }

  /** Sends a heartbeat immediately, which makes the transport detect a disconnected peer. */
  ping(): void {
    if (this.state === 'open') this.beat();
  }

  protected beat(fields?: Partial<payload.Heartbeat>): void {
    this.flush();
    if (this.isPaused) this.sentInPause();
    this.sendHeartbeat(fields);
  }

  private sendHeartbeat(fields?: Partial<payload.Heartbeat>): void {
    const bytes = payload.heartbeat.encode({ batches: this.batchesOut, ...fields });
    this.batchesOut++;
    this.link.send(singleMessage({ type: Type.HEARTBEAT, generation: this.timestamp() }, bytes));
  }

  /** Applies a new credit limit, in bytes since the session started. Returns true if `onCredit` should be called. */
  protected addCredit(limit: number): boolean {
    const bytes = limit - this.creditLimit;
    if (bytes <= 0) return false;
    this.creditLimit = limit;
    this.credit += bytes;
    const half = this.awaitsHalf && this.isHalfFree;
    if (!half && !(this.exhausted && this.credit > 0)) return false;
    if (half) this.awaitsHalf = false;
    if (this.credit > 0) this.exhausted = false;
    return true;
  }
}
