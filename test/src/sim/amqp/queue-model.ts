/** The arguments of a modelled queue. */
export interface QueueBounds {
  readonly maxLength: number | undefined;
  readonly maxBytes: number | undefined;
  readonly rejects: boolean;
  readonly expiresAtOnce: boolean;
}

interface Message {
  readonly body: string;
  readonly number: number;
}

/**
 * Reference model of a RabbitMQ classic queue with at most one consumer, used by one channel. Every method takes effect
 * completely before the next one. `events` lists what the client must receive, in order.
 */
export class QueueModel {
  readonly events: string[] = [];
  /** Numbers of the publishes that must be rejected. */
  readonly refused: number[] = [];
  /** Unacknowledged deliveries, by delivery tag. */
  readonly unacked = new Map<number, Message>();
  isBound = false;
  consumer: { readonly prefetch: number; readonly noAck: boolean } | undefined = undefined;
  published = 0;
  private ready: Message[] = [];
  private tag = 0;

  constructor(private readonly bounds: QueueBounds) {}

  /** Publishes through the default exchange, or through an exchange that reaches the queue only while it is bound. */
  publish(body: string, needsBinding: boolean): void {
    const message = { body, number: ++this.published };
    if (needsBinding && !this.isBound) return;
    if (this.bounds.rejects && this.exceeds([...this.ready, message])) {
      this.refused.push(message.number);
      return;
    }
    this.ready.push(message);
    this.deliver();
    this.drop();
  }

  count(): void {
    this.events.push(`queue.declare-ok ${this.ready.length}`);
  }

  purge(): void {
    this.events.push(`queue.purge-ok ${this.ready.splice(0).length}`);
  }

  delete(): void {
    this.events.push(`queue.delete-ok ${this.ready.length}`);
  }

  get(): void {
    const message = this.ready.shift();
    if (message !== undefined) this.tag++;
    this.events.push(message === undefined ? 'basic.get-empty' : `basic.get-ok ${message.body}`);
  }

  bind(isBound: boolean): void {
    this.isBound = isBound;
    this.events.push(isBound ? 'queue.bind-ok' : 'queue.unbind-ok');
  }

  consume(prefetch: number, noAck: boolean): void {
    this.consumer = { prefetch, noAck };
    this.events.push('basic.qos-ok', 'basic.consume-ok');
    this.deliver();
  }

  cancel(): void {
    this.consumer = undefined;
    this.events.push('basic.cancel-ok');
  }

  settle(tag: number, requeue: boolean): void {
    if (requeue) this.ready = [...this.ready, this.unacked.get(tag)!].sort((one, other) => one.number - other.number);
    this.unacked.delete(tag);
    this.drop();
    this.deliver();
  }

  private deliver(): void {
    const { consumer, unacked, ready } = this;
    if (consumer === undefined) return;
    while (ready.length > 0 && (consumer.noAck || unacked.size < consumer.prefetch)) {
      const message = ready.shift()!;
      this.tag++;
      if (!consumer.noAck) unacked.set(this.tag, message);
      this.events.push(`basic.deliver ${message.body}`);
    }
  }

  private drop(): void {
    if (this.bounds.expiresAtOnce) this.ready = [];
    while (!this.bounds.rejects && this.exceeds(this.ready)) this.ready.shift();
  }

  private exceeds(messages: readonly Message[]): boolean {
    const { maxLength = Number.POSITIVE_INFINITY, maxBytes = Number.POSITIVE_INFINITY } = this.bounds;
    return messages.length > maxLength || messages.reduce((sum, { body }) => sum + body.length, 0) > maxBytes;
  }
}
