import { OFFSET, payload, readU32, Type, writeU32 } from '@trunkline/proto';
import { ReaderFlow } from '../../peers/outbox/reader-flow.js';
import type { Peer, QueueReader } from '../../peers/peer.js';
import type { NodeSession } from '../rpc/node-session.js';

const OPEN = { room: 0, held: 0, open: true };

/** A consumer of a queue that another node has. The home decides everything; this passes it on under the line that it has here. */
export class RemoteConsumer extends ReaderFlow implements QueueReader {
  /** Towards the client. It is the request id at the home, too: the client may use its own again before an answer is here. */
  readonly line: number;
  /** Its line at the home; 0 until it is accepted. */
  homeLine = 0;
  /** Deliveries that are not settled, and settlements that are not answered: a stop waits for both. */
  private unsettled = 0;
  private unanswered = 0;
  private wanted: Omit<payload.Flow, 'request'> = OPEN;
  private paused = false;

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

  get flow(): ReaderFlow {
    return this;
  }

  get inFlightCount(): number {
    return this.unsettled + this.unanswered;
  }

  /** Asks the home, if there is a session with it. */
  ask(): void {
    const bytes = payload.request.encode({ ...this.fields, request: this.line });
    this.home.session?.send({ type: Type.REQUEST, code: this.code }, bytes);
    if (this.paused) this.tellFlow();
  }

  override set(flow: payload.Flow, now: number): void {
    super.set(flow, now);
    this.wanted = flow;
    this.tellFlow();
  }

  /** While its session takes nothing the home gives it nothing: the time of a message would run out here, unseen. */
  pause(paused: boolean): void {
    if (this.paused === paused) return;
    this.paused = paused;
    this.tellFlow();
  }

  private tellFlow(): void {
    const flow = { ...this.wanted, request: this.line, ...(this.paused && { room: 0, open: false }) };
    this.home.session?.send({ type: Type.FLOW, code: this.code }, payload.flow.encode(flow));
  }

  /** Passes on ACK, NACK or EXTEND. */
  settle(type: number, { call, ranges }: payload.Settle, batch: Uint8Array, at: number): void {
    if (call !== 0) this.unanswered++;
    if (type !== Type.EXTEND) this.over(ranges);
    const message = batch.subarray(at, at + readU32(batch, at));
    writeU32(message, OFFSET.line, this.homeLine);
    this.home.session?.sendEncoded(message);
  }

  delivered(count: number): void {
    this.unsettled += count;
  }

  answered({ call }: payload.Settled): void {
    if (call !== 0) this.unanswered--;
  }

  /** These messages are not in flight any more. @param ranges pairs of a first and a last sequence */
  over(ranges: readonly number[]): void {
    let count = 0;
    for (let index = 0; index + 1 < ranges.length; index += 2) {
      count += Math.max(0, ranges[index + 1]! - ranges[index]! + 1);
    }
    this.unsettled = Math.max(0, this.unsettled - count);
  }

  /** Credit is the business of its session with the home. */
  wake(): void {}

  /** One that is lost sends no CANCEL: the home counts what its handlers may have begun with. */
  leave(lost: boolean): void {
    const bytes = payload.cancel.encode({ request: this.line });
    if (!lost) this.home.session?.send({ type: Type.CANCEL, code: this.code }, bytes);
    this.forget();
  }

  forget(): void {
    this.peer.consumers.delete(this.fields.request);
    this.peer.core.lines.release(this.line);
    this.onGone(this);
  }
}
