import { aborted, onAbort, type Session, TrunklineError } from '@trunkline/proto/internal';

/** @limit Application messages that wait for credit in a client | {count} | Rejected */
const MAX_WAITING = 1024;

interface SendWaiter {
  readonly message: Uint8Array;
  resolve(): void;
  reject(error: TrunklineError): void;
}

/** Sends application-defined messages in order, subject to flow control. */
export class Sender {
  private readonly waiting = new Set<SendWaiter>();
  private session: Session | undefined = undefined;

  get size(): number {
    return this.waiting.size;
  }

  open(session: Session): void {
    this.session = session;
  }

  /** Rejects all queued messages because the session was lost. */
  lost(error: TrunklineError): void {
    this.session = undefined;
    for (const waiter of [...this.waiting]) waiter.reject(error);
  }

  /** @throws TrunklineError DISCONNECTED, MESSAGE_TOO_LARGE, LIMIT_EXCEEDED or ABORTED. The message was not sent. */
  async send(message: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
    const { session } = this;
    if (session === undefined) throw TrunklineError.ofCall('DISCONNECTED', undefined, { retryable: true });
    if (message.length > session.peerMaxMessage) {
      const text = `the message is ${message.length} bytes, but the peer accepts at most ${session.peerMaxMessage}`;
      throw TrunklineError.ofCall('MESSAGE_TOO_LARGE', text);
    }
    if (write(session, message)) return;
    if (this.waiting.size >= MAX_WAITING) {
      throw TrunklineError.ofCall('LIMIT_EXCEEDED', `${MAX_WAITING} messages are already waiting for credit`, {
        retryable: true,
      });
    }
    await this.wait(message, signal);
  }

  private wait(message: Uint8Array, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const done = () => {
        this.waiting.delete(waiter);
        unlisten?.();
      };
      const waiter: SendWaiter = {
        message,
        resolve: () => {
          done();
          resolve();
        },
        reject: (error) => {
          done();
          reject(error);
        },
      };
      this.waiting.add(waiter);
      const unlisten = signal && onAbort(signal, () => waiter.reject(aborted(signal)));
    });
  }

  credit(session: Session): void {
    for (const waiter of this.waiting) {
      if (!write(session, waiter.message)) return;
      waiter.resolve();
    }
  }
}

function write(session: Session, message: Uint8Array): boolean {
  const at = session.reserveData(message.length);
  if (at < 0) return false;
  session.target.set(message, at);
  return true;
}
