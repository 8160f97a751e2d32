/** Counts the responses sent to one subscriber, so that gaps can be reported with exact counts (PROTOCOL.md §18.4). */
export class DeliveryCounter {
  /** Number of responses sent to the subscriber, plus the counter's initial value (`base`). */
  count = 0;
  /**
   * The stream's sequence number when the subscriber joined. Delayed responses up to this number are not sent, because
   * the subscriber's snapshot covers them (protocol rule 9). The value is -1 until the subscriber joins, and 0 if the
   * subscription never delays responses.
   */
  joinedAt = -1;
  /** True while the session is lost. Responses are then counted but not sent. */
  disconnected = false;
  /** The subscriber's rows are at least as new as this sequence number, also if its snapshot was interrupted. */
  rowsSince = Number.POSITIVE_INFINITY;
  /** Whether the counter was taken over from the client's previous session. */
  isCarried = false;
  /** The count after the latest conflation. A client with a lower count may have missed conflated responses. */
  conflatedAt = 0;
  private base = 0;

  /**
   * Starts counting at the stream's sequence number, which no earlier counter of the stream can have passed on any node.
   * Call this on acceptance, because a cluster node learns the number only when the stream's owner has answered.
   */
  start(sequence: number, delaysResponses: boolean): void {
    this.base = sequence + 1;
    this.count = this.base;
    this.joinedAt = delaysResponses ? sequence : 0;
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
