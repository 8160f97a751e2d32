import type { Session } from '@trunkline/proto';

/** Who is told that bytes are done with. */
export type CreditTaker = Pick<Session, 'consume'>;

/**
 * Withholds the credit for a run of responses until every subscriber with overflow `block` has taken it, or a queue has
 * stored it. So the provider slows to their pace, and the dispatcher keeps no more than the provider's window. Only data
 * spends credit: requests, cancels and probes always pass, and nothing can wait for itself.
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

  /** The run was handed to all subscribers. Returns its credit now, or when the last reference is released. */
  settle(bytes: number): void {
    if (this.references === 0) this.session.consume(bytes);
    else this.bytes = bytes;
  }
}
