/** Delivery history of one message in one queue. */
interface SeenMessage {
  times: number;
  /** Whether the message's acknowledgement is known to be stored. */
  acked: boolean;
}

/**
 * Records what AMQP publishers and consumers observe, and detects violated guarantees: a lost confirmed publish, a lost
 * stored acknowledgement, a redelivery without the redelivered flag, or reordered messages from one publisher.
 */
export class DeliveryLedger {
  /** Bodies of the messages whose publish was confirmed. */
  readonly confirmed = new Set<string>();
  /** Number of publishes whose outcome is unknown. */
  unknown = 0;
  refused = 0;
  delivered = 0;
  redelivered = 0;
  acked = 0;
  /** Descriptions of the detected violations. */
  readonly faults: string[] = [];
  private readonly queues = new Map<string, Map<string, SeenMessage>>();

  private seen(queue: string): Map<string, SeenMessage> {
    const seen = this.queues.get(queue) ?? new Map<string, SeenMessage>();
    this.queues.set(queue, seen);
    return seen;
  }

  /** @param newest Highest message number that this consumer has received, per publisher. */
  deliver(queue: string, body: string, redelivered: boolean, newest: Map<string, number>): void {
    this.delivered++;
    if (redelivered) this.redelivered++;
    const seen = this.seen(queue);
    const known = seen.get(body);
    if (known === undefined) seen.set(body, { times: 1, acked: false });
    else {
      known.times++;
      if (!redelivered) this.faults.push(`${queue}: ${body} was delivered again without the redelivered flag`);
      if (known.acked) this.faults.push(`${queue}: ${body} was redelivered after its acknowledgement was stored`);
    }
    const [publisher, text] = body.split('.') as [string, string];
    const number = Number(text);
    const last = newest.get(publisher) ?? 0;
    if (!redelivered && number < last) this.faults.push(`${queue}: ${body} was delivered after ${publisher}.${last}`);
    newest.set(publisher, Math.max(last, number));
  }

  /** Records that the acknowledgements of these messages are stored. */
  stored(queue: string, bodies: readonly string[]): void {
    this.acked += bodies.length;
    const seen = this.seen(queue);
    for (const body of bodies) seen.get(body)!.acked = true;
  }

  /** Returns the confirmed publishes that a queue has not delivered. */
  missing(queue: string, isWanted: (body: string) => boolean): string[] {
    const seen = this.seen(queue);
    return [...this.confirmed].filter((body) => isWanted(body) && !seen.has(body));
  }

  /** Returns the backlog of a queue that receives every published message. */
  behind(queue: string): number {
    return this.confirmed.size - this.seen(queue).size;
  }

  toString(): string {
    const { confirmed, unknown, delivered, redelivered, acked, faults } = this;
    return `${confirmed.size} publishes confirmed (${unknown} unanswered), ${delivered} deliveries, ${redelivered} redeliveries, ${acked} acknowledgements stored, ${faults.length} violations`;
  }
}
