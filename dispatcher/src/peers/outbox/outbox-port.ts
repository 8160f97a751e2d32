import type { Header, payload, Session } from '@trunkline/proto';

/**
 * The destination of a send buffer. This is either a session or a throttled view of a session for one slow subscriber.
 */
export type OutboxPort = Pick<
  Session,
  | 'state'
  | 'credit'
  | 'peerMaxMessage'
  | 'target'
  | 'reserveData'
  | 'sendData'
  | 'sendEncoded'
  | 'sendWritten'
  | 'close'
>;

/**
 * Limits a slow subscriber to the number of bytes that its client allows with FLOW. The rest of the session's credit
 * stays available to the client's other subscriptions.
 */
export class SlowPort implements OutboxPort {
  /** Bytes that may still be sent. The value can become negative, because a batch is sent whole. */
  bytes = 0;
  /** Bytes that the client's handlers were still processing, according to its last flow-control message. */
  held = 0;
  /** Total bytes of data messages sent through this port. */
  dataOut = 0;
  /** For each throttled request ID, the total number of bytes sent at which sending must pause. */
  private readonly limits = new Map<number, number>();

  constructor(private readonly session: Session) {}

  get state(): Session['state'] {
    return this.session.state;
  }

  get credit(): number {
    return Math.min(this.bytes, this.session.credit);
  }

  get peerMaxMessage(): number {
    return this.session.peerMaxMessage;
  }

  get target(): Uint8Array {
    return this.session.target;
  }

  reserveData(length: number): number {
    const at = this.session.reserveData(length);
    if (at >= 0) this.spend(length);
    return at;
  }

  sendData(buffer: Uint8Array, start: number, end: number, count: number): void {
    this.spend(end - start);
    this.session.sendData(buffer, start, end, count);
  }

  /** Allows the given number of additional bytes for a request. */
  limit(request: number, bytes: number): void {
    this.limits.set(request, this.dataOut + bytes);
    this.review();
  }

  /** Removes the limit of a request that has caught up or was cancelled. */
  open(request: number): void {
    this.limits.delete(request);
    this.review();
  }

  private review(): void {
    let min = Number.POSITIVE_INFINITY;
    for (const limit of this.limits.values()) min = Math.min(min, limit);
    this.bytes = min - this.dataOut;
  }

  private spend(bytes: number): void {
    this.bytes -= bytes;
    this.dataOut += bytes;
  }

  sendEncoded(message: Uint8Array): void {
    this.session.sendEncoded(message);
  }

  sendWritten(header: Header, written: payload.Written): void {
    this.session.sendWritten(header, written);
  }

  close(...reason: Parameters<Session['close']>): void {
    this.session.close(...reason);
  }
}
