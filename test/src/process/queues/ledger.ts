interface Delivery {
  readonly sequence: number;
  readonly deliveries: number;
  readonly redelivered: boolean;
}

/** Tolerated clock difference between two processes at the end of a test, in milliseconds. */
const CLOCK_DIFFERENCE = 20;

/** The deliveries of one message to one consumer group. */
interface Seen {
  body: string;
  /** Number of handler calls for the message. */
  times: number;
  /** True once `ack()` has resolved. */
  acked: boolean;
}

/**
 * Records what the publishers and consumers of one queue observe, and detects violations: a lost confirmed publish, a
 * message stored twice, a redelivery after a confirmed acknowledgement, or an unmarked redelivery.
 */
export class QueueLedger {
  /** Sequence number of each confirmed publish, by body. */
  readonly confirmed = new Map<string, number>();
  /** Bodies of publishes whose outcome is unknown. These messages may or may not have been stored. */
  readonly unknown = new Set<string>();
  readonly refusals: unknown[] = [];
  /** Descriptions of the detected violations. */
  readonly faults: string[] = [];
  delivered = 0;
  redelivered = 0;
  /** Number of acknowledgements whose confirmation was lost with a session. */
  unanswered = 0;
  /** Earliest due time (`performance.now()`) of each delayed message, by body. */
  readonly due = new Map<string, number>();
  /** Number of counted deliveries that never reached a handler, by sequence number. */
  readonly countedUnseen = new Map<number, number>();
  /** Number of sessions that slow workers have lost. */
  lostSessions = 0;
  /** Body prefix of the messages that each filtered consumer group receives. */
  readonly parts = new Map<string, string>();
  private readonly sequences = new Map<string, number>();
  private readonly groups = new Map<string, Map<number, Seen>>();
  private readonly ackedCounts = new Map<string, number>();

  confirm(body: string, sequence: number): void {
    this.confirmed.set(body, sequence);
    this.checkSequence(body, sequence);
  }

  /** Checks that a body always has the same sequence number, in both confirmations and deliveries. */
  private checkSequence(body: string, sequence: number): void {
    const known = this.sequences.get(body);
    if (known === undefined) this.sequences.set(body, sequence);
    else if (known !== sequence) this.faults.push(`${body} is stored twice: as ${known} and as ${sequence}`);
  }

  private seen(group: string): Map<number, Seen> {
    let seen = this.groups.get(group);
    if (seen === undefined) {
      seen = new Map();
      this.groups.set(group, seen);
    }
    return seen;
  }

  deliver(group: string, { sequence, deliveries, redelivered }: Delivery, body: string): void {
    this.delivered++;
    if (redelivered) this.redelivered++;
    this.checkSequence(body, sequence);
    const early = (this.due.get(body) ?? 0) - performance.now();
    if (early > CLOCK_DIFFERENCE) this.faults.push(`${group}: ${body} arrived ${early} ms too early`);
    const seen = this.seen(group);
    const known = seen.get(sequence);
    if (!redelivered && (deliveries > 1 || known !== undefined)) {
      this.faults.push(`${body}: delivery ${deliveries} is not marked as a redelivery`);
    }
    if (known === undefined) {
      seen.set(sequence, { body, times: 1, acked: false });
      return;
    }
    known.times++;
    if (known.body !== body) this.faults.push(`the body of message ${sequence} changed from ${known.body} to ${body}`);
    if (known.acked) this.faults.push(`${group}: ${body} was redelivered after its acknowledgement`);
  }

  ack(group: string, sequence: number): void {
    this.seen(group).get(sequence)!.acked = true;
    this.ackedCounts.set(group, this.acked(group) + 1);
  }

  /** Returns the number of confirmed acknowledgements of a consumer group. */
  acked(group: string): number {
    return this.ackedCounts.get(group) ?? 0;
  }

  /** Returns the number of handler calls for a message in a consumer group. */
  times(group: string, sequence: number): number {
    return this.seen(group).get(sequence)?.times ?? 0;
  }

  /** Number of messages by which the slowest unfiltered consumer group lags behind the publishers. */
  get backlog(): number {
    let least = this.confirmed.size;
    for (const [group, seen] of this.groups) if (!this.parts.has(group)) least = Math.min(least, seen.size);
    return this.confirmed.size - least - this.due.size;
  }

  /** Returns the confirmed publishes that a consumer group never received. */
  missing(group: string): string[] {
    const seen = this.seen(group);
    const part = this.parts.get(group) ?? '';
    const missing = [...this.confirmed].filter(([body, sequence]) => body.startsWith(part) && !seen.has(sequence));
    return missing.map(([body]) => body);
  }

  toString(): string {
    const { confirmed, unknown, delivered, redelivered, unanswered, faults } = this;
    const groups = [...this.groups.keys()].map((group) => `${group}: ${this.acked(group)} acked`).join(', ');
    const lost = [...this.groups.keys()].reduce((sum, group) => sum + this.missing(group).length, 0);
    return `${confirmed.size} publishes confirmed (${unknown.size} unknown), ${delivered} deliveries (${redelivered} redeliveries), ${groups}, ${unanswered} acks unconfirmed; ${lost} lost, ${faults.length} violations`;
  }
}
