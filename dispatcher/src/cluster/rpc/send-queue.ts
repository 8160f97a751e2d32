import { Fifo, type Session } from '@trunkline/proto/internal';

/** Consecutive messages in one buffer that are waiting to be sent. */
export interface QueuedRun {
  readonly bytes: Uint8Array;
  /**
   * Number of data messages in this entry. If 0, the entry is one control message, which needs no flow-control credit
   * but is still sent in order.
   */
  readonly count: number;
  /** Called after the messages have been sent or dropped. */
  readonly done?: () => void;
}

/**
 * FIFO of messages that wait for a session's flow-control credit. Callers keep the FIFO small by applying backpressure
 * to the source until the messages are sent.
 */
export class SendQueue {
  private readonly runs = new Fifo<QueuedRun>();

  get isEmpty(): boolean {
    return this.runs.size === 0;
  }

  /** Enqueues the messages, and sends them immediately if the session has credit. */
  send(session: Session | undefined, run: QueuedRun): void {
    this.runs.push(run);
    if (session !== undefined) this.drain(session);
  }

  drain(session: Session): void {
    for (let run = this.runs.peek(); run !== undefined; run = this.runs.peek()) {
      const { bytes, count, done } = run;
      if (count === 0) session.sendEncoded(bytes);
      else if (session.credit > 0) session.sendData(bytes, 0, bytes.length, count);
      else return;
      this.runs.shift();
      done?.();
    }
  }

  drop(): void {
    for (const { done } of this.runs.take()) done?.();
  }
}
