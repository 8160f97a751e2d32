import type { BrokerChannel, PublishedContent, PublishTarget } from '../broker/ports.js';
import { AmqpError } from '../codec/reply.js';
import type { SettledRun, SettledSink } from './unacknowledged.js';

/** @limit Transaction | {bytes}, counting {bytes MESSAGE_OVERHEAD} more per message | Channel error 406 */
const MAX_WAITING = 256 * 1024 * 1024;
/** Heap size of an uncommitted message, in bytes. */
const MESSAGE_OVERHEAD = 400;

/** Outcome with which a client settles a delivery. */
export type SettleOutcome = 'ack' | 'requeue' | 'reject';

interface WaitingSettlement {
  readonly outcome: SettleOutcome;
  readonly runs: readonly SettledRun[];
}

/** An AMQP transaction (`tx`), which buffers publishes and acknowledgements until the commit. */
export class Transaction {
  private publishes: { readonly target: PublishTarget; readonly content: PublishedContent }[] = [];
  private settlements: WaitingSettlement[] = [];
  /** Size of the uncommitted messages, in bytes. */
  private size = 0;
  /** Number of publishes in the current commit that have not yet been stored or rejected. */
  private open = 0;
  private refused = false;
  private done: (taken: boolean) => void = () => {};

  constructor(private readonly broker: BrokerChannel) {}

  /** The memory that the uncommitted messages use, in bytes. */
  get bytes(): number {
    return this.size + this.publishes.length * MESSAGE_OVERHEAD;
  }

  /**
   * Validates, routes and buffers a copy of a published message.
   * @throws AmqpError
   */
  publish(target: PublishTarget, content: PublishedContent): void {
    const { headerStart, headerEnd, bodyStart, bodyEnd, mandatory } = content;
    const header = headerEnd - headerStart;
    const length = header + bodyEnd - bodyStart;
    this.size += length;
    this.checkSize();
    const bytes = new Uint8Array(length);
    bytes.set(content.bytes.subarray(headerStart, headerEnd));
    bytes.set(content.bytes.subarray(bodyStart, bodyEnd), header);
    const number = this.publishes.length + 1;
    const kept = { bytes, headerStart: 0, headerEnd: header, bodyStart: header, bodyEnd: length, mandatory, number };
    const reserved = this.broker.reserve(target, kept);
    this.broker.expect(reserved, this.bytes);
    this.publishes.push({ target: reserved, content: kept });
  }

  /** @throws AmqpError PRECONDITION_FAILED */
  private checkSize(): void {
    const { maxTransaction } = this.broker;
    if (this.size <= MAX_WAITING && this.bytes <= maxTransaction) return;
    const text =
      this.size > MAX_WAITING
        ? `the transaction has more than ${MAX_WAITING} bytes of uncommitted messages`
        : `the transaction needs more than ${maxTransaction} bytes of memory: commit more often, or raise memory.limit`;
    throw new AmqpError('PRECONDITION_FAILED', text);
  }

  /** The targets of the uncommitted messages. */
  get targets(): PublishTarget[] {
    return this.publishes.map(({ target }) => target);
  }

  /**
   * Returns a collector for acknowledged or rejected deliveries. The outcome is applied when the transaction commits.
   */
  settle(outcome: SettleOutcome): SettledSink {
    const runs: SettledRun[] = [];
    this.settlements.push({ outcome, runs });
    return { settled: (origin, tag, first, last) => runs.push({ origin, tag, first, last }) };
  }

  /**
   * Commits the transaction. Resolves with true when all messages are stored, or with false if any was rejected.
   * @throws AmqpError
   */
  async commit(settle: (outcome: SettleOutcome, run: SettledRun) => void): Promise<boolean> {
    const { publishes, settlements } = this;
    this.clear();
    const count = publishes.length;
    this.open = count;
    this.refused = publishes.some(({ target }) => target.hasLostQueue?.());
    const known = new Promise<boolean>((resolve) => {
      this.done = resolve;
    });
    if (count === 0) this.done(true);
    // Empty the list, which would otherwise hold a second copy of the messages while the commit waits.
    for (const { target, content } of publishes.splice(0)) this.broker.publish(target, content);
    this.broker.flush();
    // As in RabbitMQ, the publishes of a transaction take effect before its acknowledgements.
    const returnsMessages = count > 0 && settlements.some(({ outcome }) => outcome !== 'ack');
    if (this.broker.feedsItself || returnsMessages) await known;
    for (const { outcome, runs } of settlements) for (const run of runs) settle(outcome, run);
    return known;
  }

  /** Records whether `count` publishes of the current commit were stored or rejected. */
  recordOutcome(count: number, taken: boolean): void {
    this.open -= count;
    if (!taken) this.refused = true;
    if (this.open === 0) this.done(!this.refused);
  }

  /** Discards the buffered publishes and acknowledgements. Returns the deliveries that become unacknowledged again. */
  rollback(): SettledRun[] {
    const runs = this.settlements.flatMap((settlement) => settlement.runs);
    this.clear();
    return runs;
  }

  private clear(): void {
    this.publishes = [];
    this.settlements = [];
    this.size = 0;
  }
}
