import type { Link } from '../ports.js';
import { type Header, isData, OFFSET, Type } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { singleMessage } from '../wire/single-message.js';
import type { Flushable } from './flusher.js';
import { CREDIT_STEP } from './grants.js';
import { Outgoing } from './outgoing.js';
import type { SessionContext, SessionState } from './session-types.js';

/** Bytes that wait for the end of the running code at most, and a message more. */
const MAX_WAITING = 256 * 1024;
/** A batch that is as long is announced: not every transport shows that parts of it come. Bytes. */
const LONG_BATCH = 1024 * 1024;

/** What a session sends: it leaves in batches, and data spends the credit that the peer gives. */
export abstract class SendingEnd implements Flushable {
  state: SessionState = 'connecting';
  /** Largest message the peer takes, bytes. */
  peerMaxMessage = 0;
  /** Data bytes that may still be sent; may end below zero by one message. */
  credit = 0;
  /** Credit of a busy peer, for when it is heard again. */
  protected withheld = 0;
  messagesOut = 0;
  bytesOut = 0;
  protected readonly outgoing: Outgoing;
  private dirty = false;
  protected exhausted = false;
  /** `onCredit` is called, too, when more than half of the peer's window is free. */
  private awaitsHalf = false;
  protected creditLimit = 0;
  protected initialCredit = 0;
  protected batchesOut = 0;

  constructor(
    readonly link: Link,
    protected readonly context: SessionContext,
  ) {
    this.outgoing = new Outgoing(context.allocate);
  }

  /** Queues a message that spends no credit. */
  send(header: Header, bytes?: Uint8Array): void {
    if (this.state !== 'open') return;
    this.makeWay();
    this.outgoing.message(header, bytes);
    this.messagesOut++;
    this.touch();
  }

  /** As `send`. */
  sendWritten(header: Header, { bytes, length }: payload.Written): void {
    if (this.state !== 'open') return;
    this.makeWay();
    this.outgoing.message(header, bytes, length);
    this.messagesOut++;
    this.touch();
  }

  /** Queues a message that is encoded already, at once and in its place. */
  sendEncoded(message: Uint8Array): void {
    if (this.state !== 'open') return;
    // the receiver gives credit back for every data message, so one that must not wait for credit spends it all the
    // same
    if (isData(message[OFFSET.type]!)) {
      this.sendData(message, 0, message.length, 1);
      return;
    }
    this.outgoing.append(message, 0, message.length);
    this.messagesOut++;
    this.touch();
  }

  /** Queues data messages that stand back to back in `buffer`, which is never written again. Ask `credit` before. */
  sendData(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (this.state !== 'open') return;
    this.outgoing.append(buffer, start, end);
    this.spend(end - start, count);
  }

  /**
   * Room for one data message of `length` bytes; write it at the returned offset of `target` at once.
   * Returns -1 when there is no credit or the session is not open: the message was not taken.
   */
  reserveData(length: number): number {
    if (this.credit <= 0 || this.state !== 'open') {
      this.exhausted = this.credit <= 0;
      return -1;
    }
    this.makeWay();
    const at = this.outgoing.reserve(length);
    this.spend(length, 1);
    return at;
  }

  get target(): Uint8Array {
    return this.outgoing.target;
  }

  private spend(bytes: number, count: number): void {
    this.credit -= bytes;
    if (this.credit <= 0) this.exhausted = true;
    this.messagesOut += count;
    this.touch();
  }

  /** Data bytes that the peer takes before it has consumed any. */
  get peerWindow(): number {
    return this.initialCredit;
  }

  /** Data bytes sent that the peer has not consumed yet: the load of a member of a group. */
  get outstanding(): number {
    // a peer may grant more than it consumed
    return Math.max(0, this.initialCredit - this.credit - this.withheld);
  }

  /** Whether the peer has more to consume than it leaves without a CREDIT. */
  get hasBacklog(): boolean {
    return this.outstanding >= Math.min(CREDIT_STEP, this.initialCredit / 4);
  }

  /** What waits leaves before the code that runs now is done, if it is much: the peer has something to do meanwhile. */
  private makeWay(): void {
    if (this.outgoing.bytes >= MAX_WAITING) this.flush();
  }

  private touch(): void {
    if (this.dirty) return;
    this.dirty = true;
    this.context.flusher.add(this);
  }

  flush(): void {
    this.dirty = false;
    if (this.state !== 'open' || this.outgoing.bytes === 0) return;
    const { bytes } = this.outgoing;
    this.bytesOut += bytes;
    if (bytes >= LONG_BATCH) this.announce();
    else this.batchesOut += this.outgoing.flush(this.link);
  }

  /** The peer may hear nothing until a long batch is there, so it is told before. */
  private announce(): void {
    this.outgoing.flush({
      send: (batch) => {
        if (batch.length >= LONG_BATCH) this.sendHeartbeat(batch.length);
        this.link.send(batch);
        this.batchesOut++;
      },
    });
  }

  /**
   * Whether more than half of what the peer grants is free: the other half is left to what cannot wait for the peer to
   * be done with its backlog.
   */
  get isHalfFree(): boolean {
    return this.credit > this.initialCredit / 2;
  }

  /** Has `onCredit` called when more than half is free. */
  awaitHalf(): void {
    this.awaitsHalf = true;
  }

  /** Sends something at once: a transport then reports a peer that is gone. */
  ping(): void {
    if (this.state === 'open') this.beat();
  }

  protected beat(): void {
    this.flush();
    this.sendHeartbeat(0);
  }

  private sendHeartbeat(nextBytes: number): void {
    const bytes = payload.heartbeat.encode({ batches: this.batchesOut, nextBytes });
    this.batchesOut++;
    this.link.send(singleMessage({ type: Type.HEARTBEAT }, bytes));
  }

  /** The peer takes data up to a new limit, in bytes since the session began. Returns whether somebody waits for that. */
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
