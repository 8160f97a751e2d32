import type { Header, payload, Session } from '@trunkline/proto';

/** Where an outbox sends to: its session, or what one slow subscriber may have of the session's credit. */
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
 * The part of a session's credit that a slow subscriber may have: its client says how many bytes more it takes (FLOW), so
 * that what waits for its handlers leaves the rest of the window to all others.
 */
export class SlowPort implements OutboxPort {
  /** Bytes that may still be sent; may end below zero by one run. */
  room = 0;
  /** What its handlers were not done with when the client last said so, bytes. */
  held = 0;
  /** Bytes of all data messages that it was sent. */
  dataOut = 0;
  /** What `dataOut` may reach for each of its requests that are slow. */
  private readonly limits = new Map<number, number>();

  constructor(private readonly session: Session) {}

  get state(): Session['state'] {
    return this.session.state;
  }

  get credit(): number {
    return Math.min(this.room, this.session.credit);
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

  /** The client takes so many bytes more for a request. */
  limit(request: number, room: number): void {
    this.limits.set(request, this.dataOut + room);
    this.review();
  }

  /** The request has no bound any more, or has left. */
  open(request: number): void {
    this.limits.delete(request);
    this.review();
  }

  private review(): void {
    let min = Number.POSITIVE_INFINITY;
    for (const limit of this.limits.values()) min = Math.min(min, limit);
    this.room = min - this.dataOut;
  }

  private spend(bytes: number): void {
    this.room -= bytes;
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
