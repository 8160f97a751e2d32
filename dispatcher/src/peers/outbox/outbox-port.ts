import type { Header, payload, Session } from '@trunkline/proto/internal';

/** The destination of a send buffer. This is either a session or a throttled view of a session. */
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
> & {
  /** Number of bytes that the outbox may hold beyond its size, because the client would accept them. */
  readonly spare?: number;
};

/** A view of a session with less credit. */
export abstract class SessionPort implements OutboxPort {
  constructor(protected readonly session: OutboxPort) {}

  abstract get credit(): number;

  /** Counts data of `bytes` on the link, which uses `size` bytes of credit. */
  protected abstract spend(bytes: number, size: number): void;

  get state(): Session['state'] {
    return this.session.state;
  }

  get peerMaxMessage(): number {
    return this.session.peerMaxMessage;
  }

  get target(): Uint8Array {
    return this.session.target;
  }

  reserveData(length: number): number {
    const at = this.session.reserveData(length);
    if (at >= 0) this.spend(length, length);
    return at;
  }

  sendData(buffer: Uint8Array, start: number, end: number, count: number, size = end - start): void {
    this.spend(end - start, size);
    this.session.sendData(buffer, start, end, count, size);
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

/**
 * Limits a slow subscriber to the number of bytes that its client allows with FLOW. The rest of the session's credit
 * stays available to the client's other subscriptions.
 */
export class SlowPort extends SessionPort {
  /** Bytes that may still be sent. The value can become negative, because a batch is sent whole. */
  bytes = 0;
  /** Bytes that the client's handlers were still processing, according to its last flow-control message. */
  held = 0;
  /** Total bytes of data messages sent through this port. */
  dataOut = 0;
  /** For each throttled request ID, the total number of bytes sent at which sending must pause. */
  private readonly limits = new Map<number, number>();

  get credit(): number {
    return Math.min(this.bytes, this.session.credit);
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

  protected spend(_bytes: number, size: number): void {
    this.bytes -= size;
    this.dataOut += size;
  }
}
