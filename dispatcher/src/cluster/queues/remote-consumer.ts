import { OFFSET, payload, readU32, singleMessage, Type, writeU32 } from '@trunkline/proto/internal';
import { ReaderFlow } from '../../peers/outbox/reader-flow.js';
import type { Peer, QueueReader } from '../../peers/peer.js';
import type { NodeSession } from '../rpc/node-session.js';

const OPEN = { room: 0, held: 0, open: true };
/** The call ID with which this node reports its shutdown. Clients count theirs up from 1. */
export const DRAIN_CALL = 0xffff_ffff;

/** Proxy for a consumer whose queue is stored on another node. That node holds all delivery state. */
export class RemoteConsumer extends ReaderFlow implements QueueReader {
  /**
   * ID that identifies this consumer in message headers sent to the client. It also serves as the request ID at the
   * node that stores the queue. The client's own request ID is unsuitable there, because the client may reuse it before
   * that node has replied.
   */
  readonly line: number;
  /**
   * ID that identifies this consumer in message headers from the node that stores the queue. 0 until that node accepts
   * the request.
   */
  homeLine = 0;
  /**
   * Number of unacknowledged deliveries. `unanswered` counts acknowledgements that await confirmation. A graceful
   * shutdown waits for both counts to reach zero.
   */
  private unsettled = 0;
  private unanswered = 0;
  /** Number of forwarded ACK, NACK and EXTEND messages that name a delivery. */
  settlements = 0;
  private wanted: Omit<payload.Flow, 'request'> = OPEN;
  private paused = false;
  /** Whether messages were delivered since the client was last asked to hand them back. */
  private hasNewDeliveries = false;
  private hasReportedDrain = false;

  constructor(
    readonly peer: Peer,
    readonly code: number,
    readonly fields: payload.Request,
    private readonly home: NodeSession,
    private readonly onGone: (consumer: RemoteConsumer) => void,
  ) {
    super();
    this.line = peer.core.lines.allocate(this);
  }

  get groupName(): string | undefined {
    return this.fields.group || undefined;
  }

  get flow(): ReaderFlow {
    return this;
  }

  get inFlightCount(): number {
    return this.unsettled + this.unanswered;
  }

  get holdsMessages(): boolean {
    return this.unsettled > 0;
  }

  /** Sends the consumer's REQUEST to the node that stores the queue, if that node is connected. */
  sendRequest(): void {
    const { session } = this.home;
    const bytes = payload.request.encode({ ...this.fields, request: this.line });
    session?.send({ type: Type.REQUEST, code: this.code }, bytes);
    if (this.paused) this.sendFlow();
  }

  override set(flow: payload.Flow, now: number): void {
    super.set(flow, now);
    this.wanted = flow;
    this.sendFlow();
  }

  /**
   * Asks the node that stores the queue to pause deliveries while the client is not reading. Otherwise buffered
   * messages would reach their acknowledgement timeout before the client sees them.
   */
  pause(paused: boolean): void {
    if (this.paused === paused) return;
    this.paused = paused;
    this.sendFlow();
  }

  private sendFlow(): void {
    const flow = { ...this.wanted, request: this.line, ...(this.paused && { room: 0, open: false }) };
    this.home.session?.send({ type: Type.FLOW, code: this.code }, payload.flow.encode(flow));
  }

  /** Forwards ACK, NACK or EXTEND to the node that stores the queue. */
  settle(type: number, { call, ranges, late }: payload.Settle, batch: Uint8Array, at: number): void {
    if (call !== 0) this.unanswered++;
    if (type !== Type.EXTEND || ranges.length > 0) this.settlements++;
    // The RECALL has already counted the messages of a late ACK.
    if (type !== Type.EXTEND && !late) this.markSettled(ranges);
    const message = batch.subarray(at, at + readU32(batch, at));
    writeU32(message, OFFSET.line, this.homeLine);
    this.home.session?.sendEncoded(message);
  }

  /** Tells the node that stores the queue, once, that this node is shutting down, so that it counts no failed attempts. */
  reportDrain(): void {
    if (this.hasReportedDrain || this.homeLine === 0) return;
    this.hasReportedDrain = true;
    // The reply follows the deliveries that are still on their way, so the shutdown waits for it as for a job.
    this.unanswered++;
    const header = { type: Type.EXTEND, code: this.code, line: this.homeLine };
    this.home.session?.send(header, payload.settle.encode({ call: DRAIN_CALL, draining: true }));
  }

  delivered(count: number): void {
    this.unsettled += count;
    this.hasNewDeliveries = true;
  }

  /** Returns a RECALL that asks the client for its prefetched messages, or undefined if there is no need for one. */
  takeRecall(): Uint8Array | undefined {
    const { code, line, peer } = this;
    if (!this.hasNewDeliveries || !peer.session.peerHas('handback')) return undefined;
    this.hasNewDeliveries = false;
    return singleMessage({ type: Type.RECALL, code, line }, payload.recall.encode({ handBack: true }));
  }

  answered({ call }: payload.Settled): void {
    if (call !== 0) this.unanswered--;
  }

  /** Counts messages as no longer in flight. `ranges` holds pairs of first and last sequence numbers. */
  markSettled(ranges: readonly number[]): void {
    let count = 0;
    for (let index = 0; index + 1 < ranges.length; index += 2) {
      count += Math.max(0, ranges[index + 1]! - ranges[index]! + 1);
    }
    this.unsettled = Math.max(0, this.unsettled - count);
  }

  /** Does nothing, because `HomeSession` manages the credit. */
  wake(): void {}

  /**
   * Removes the consumer. If the client's session was lost or this node has interrupted it, no CANCEL is forwarded. The
   * node that stores the queue then learns from the BYE whether the unacknowledged deliveries are failed attempts.
   */
  leave(lost: boolean): void {
    const bytes = payload.cancel.encode({ request: this.line });
    if (!lost && !this.peer.isInterrupted) this.home.session?.send({ type: Type.CANCEL, code: this.code }, bytes);
    this.forget();
  }

  forget(): void {
    this.peer.consumers.delete(this.fields.request);
    this.peer.core.lines.release(this.line);
    this.onGone(this);
  }
}
