import { OFFSET, readU53, type Session, Type } from '@trunkline/proto/internal';

/** The `sequence` of the check's MARK, which no byte position of a paced session reaches. */
const RETURN_MARK = 2 ** 52 - 1;

export const answersReturnCheck = (type: number, batch: Uint8Array, at: number): boolean =>
  type === Type.MARKED && readU53(batch, at + OFFSET.sequence) === RETURN_MARK;

/**
 * Checks that a provider or upstream dispatcher is back after a silence (PROTOCOL.md §5.5). What arrives first may have
 * waited in the network all that time, and its sender may have closed the connection since. The answer to a MARK that
 * is sent after the silence travels behind those messages.
 */
export class ReturnCheck {
  /** A link can go silent again before the answer arrives, and then only the answer to the last MARK counts. */
  private unanswered = 0;

  get isPending(): boolean {
    return this.unanswered > 0;
  }

  /** Called before the first batch after the silence is processed. */
  begin(session: Session, now: number): void {
    if (!session.peerHas('marks') && !session.peerHas('echo')) return;
    this.unanswered++;
    // A client on the same connection measures its delay from the first MARK on, and needs further timestamps (§36).
    if (!session.isInitiator) session.sendsTime = true;
    session.send({ type: Type.MARK, sequence: RETURN_MARK, generation: Math.floor(now) % 2 ** 32 });
  }

  /** Handles MARKED, and returns whether it completes the check. */
  answered(): boolean {
    return this.isPending && --this.unanswered === 0;
  }

  reset(): void {
    this.unanswered = 0;
  }
}
