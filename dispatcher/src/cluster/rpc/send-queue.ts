import { Fifo, type Session } from '@trunkline/proto';

/** Messages back to back that wait for a session. */
export interface QueuedRun {
  readonly bytes: Uint8Array;
  /** How many data messages they are; 0: one control message, which keeps its place among them. */
  readonly count: number;
  /** Called when they were sent or dropped. */
  readonly done?: () => void;
}

/** What waits for the credit of a session, in order. Whoever fills it bounds it, by withholding credit until `done`. */
export class SendQueue {
  private readonly runs = new Fifo<QueuedRun>();

  get isEmpty(): boolean {
    return this.runs.size === 0;
  }

  /** Sends at once where there is a session with credit. */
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
