/** Counts the responses sent to one subscriber, so that gaps can be reported with exact counts (PROTOCOL.md §18.4). */
export class DeliveryCounter {
  /** Number of responses sent to the subscriber, plus the counter's initial value (`base`). */
  count: number;
  /**
   * The stream's sequence number when the subscriber joined. Delayed responses up to this number are not sent, because
   * the subscriber's snapshot covers them (protocol rule 9). The value is -1 until the subscriber joins, and 0 if the
   * subscription never delays responses.
   */
  joinedAt = -1;
  /** True while the session is lost. Responses are then counted but not sent. */
  disconnected = false;

  /**
   * @param base Initial count. It must exceed every count that an earlier counter of the same stream may have reached.
   */
  constructor(private readonly base: number) {
    this.count = base;
  }

  /** Number of responses since the subscriber joined. */
  get total(): number {
    return this.count - this.base;
  }

  /**
   * Returns the number of responses sent since the counter had the given value. Returns undefined if the value belongs
   * to an earlier subscription.
   */
  since(count: number): number | undefined {
    return count < this.base ? undefined : this.count - count;
  }
}
