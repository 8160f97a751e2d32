import type { Session } from '@trunkline/proto/internal';

/** The session to which credit is returned. */
export type CreditTaker = Pick<Session, 'consume'>;

/**
 * Applies backpressure to a provider by withholding the flow-control credit for a batch of responses. The credit is
 * returned once the batch has been sent to all subscribers with the `block` policy and stored by any recording queue.
 * Control messages need no credit, so this cannot deadlock.
 */
export class CreditHold {
  private references = 0;
  private bytes = 0;

  constructor(private readonly session: CreditTaker) {}

  retain(): void {
    this.references++;
  }

  release(): void {
    if (--this.references === 0) this.session.consume(this.bytes);
  }

  /**
   * Called after the responses were handed to all subscribers. Returns the provider's credit now, or once the last
   * blocking subscriber or queue is done.
   */
  settle(bytes: number): void {
    if (this.references === 0) this.session.consume(bytes);
    else this.bytes = bytes;
  }
}
