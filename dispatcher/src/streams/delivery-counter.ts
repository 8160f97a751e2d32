/** Numbers what a subscriber is sent on a line, so that a loss is told exactly (PROTOCOL.md §18.4). */
export class DeliveryCounter {
  /** Number of the last response. */
  count: number;
  /**
   * The stream's sequence when the member joined. A return handler may deliver earlier responses later, which the member
   * must not get again (rule 9). -1 before it joined, and 0 if the lane delays no responses.
   */
  joinedAt = -1;
  /** The session was lost: nothing is sent, and all is counted. */
  away = false;

  /** @param base above all numbers that earlier tallies of the stream can have reached */
  constructor(private readonly base: number) {
    this.count = base;
  }

  /** Responses since it joined. */
  get total(): number {
    return this.count - this.base;
  }

  /** Responses since the one with this number; undefined: it is not from here. */
  since(count: number): number | undefined {
    return count < this.base ? undefined : this.count - count;
  }
}
