import { plainTable, tableOf } from '../../../../dispatcher/dist/amqp/broker/format/plain-table.js';
import { encodeHeader } from '../../../../dispatcher/dist/amqp/codec/content.js';
import { encodeMethod, type Method, type MethodName } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { frame, method } from '../../support/amqp-frames.js';
import type { Content, FrameConnection } from './client.js';
import { normalizeHeaders } from './known-differences.js';
import type { Fields, Step } from './steps.js';

const WITHOUT_REPLY: readonly MethodName[] = ['basic.publish', 'basic.ack', 'basic.nack', 'basic.reject'];

interface Delivery {
  readonly tag: number;
  readonly body: string;
  /** Tag of the consumer, or undefined for `basic.get`. */
  readonly consumer?: string;
}

/** A channel that sends steps and describes, as lines of text, everything that the broker sends back. */
export class ObservedChannel {
  /** Whether the channel was closed since the last `take`. */
  wasClosed = false;
  /** Whether the channel has had a consumer since it was opened. */
  consumes = false;
  private isOpen = false;
  /** Whether to describe each expected reply. The replies to the test's own methods are not of interest. */
  private expected: boolean[] = [];
  /** Events by stream. Only the order within one stream is defined. */
  private readonly events = new Map<string, string[]>();
  private confirming = false;
  private published = 0;
  private readonly unconfirmed = new Set<number>();
  private unacknowledged: Delivery[] = [];
  /** The deliveries settled in the current transaction, or undefined if the channel is not transactional. */
  private uncommitted: Delivery[] | undefined = undefined;
  private readonly noAckConsumers = new Set<unknown>();
  private getsNoAck = false;

  constructor(
    private readonly connection: FrameConnection,
    private readonly number: number,
    private readonly isCurrent: boolean,
  ) {
    connection.listeners.set(number, (received, content) => this.receive(received, content));
  }

  /** Sends steps in one write, on a fresh channel if the previous one was closed, and waits for their replies. */
  async send(steps: readonly Step[]): Promise<void> {
    if (!this.isOpen) {
      this.isOpen = true;
      await this.call(method(this.number, 'channel.open', {}));
    }
    this.connection.send(...steps.flatMap((step) => this.encode(step)));
    await this.connection.until(() => this.expected.length === 0);
  }

  /** Waits until the broker has processed all earlier methods of the channel and has confirmed its publishes. */
  async flush(): Promise<void> {
    if (!this.isOpen) return;
    await this.call(method(this.number, 'channel.flow', { active: true }));
    await this.connection.until(() => this.unconfirmed.size === 0);
  }

  private call(request: Buffer): Promise<void> {
    this.expected.push(false);
    this.connection.send(request);
    return this.connection.until(() => this.expected.length === 0);
  }

  /** Returns the events since the last `clear`. */
  describe(): string[] {
    return [...this.events.keys()]
      .sort()
      .flatMap((stream) => this.events.get(stream)!.map((line) => `${stream}: ${line}`));
  }

  clear(): void {
    this.events.clear();
    this.wasClosed = false;
  }

  get hasDeliveries(): boolean {
    return this.unacknowledged.length > 0 || Boolean(this.uncommitted?.length);
  }

  private encode({ method: name, args: fields, body, properties = {}, pick }: Step): Buffer[] {
    const given = pick === undefined ? fields : this.pickDelivery(pick, fields);
    if (given === undefined) return [];
    // RabbitMQ miscounts these deliveries when a channel-wide prefetch begins.
    if (
      given.global &&
      (this.uncommitted?.length || this.unacknowledged.some(({ consumer }) => consumer === undefined))
    )
      return [];
    // RabbitMQ requeues the deliveries of each consumer separately, and may redeliver in between.
    const isMixed = new Set(this.unacknowledged.map(({ consumer }) => consumer)).size > 1;
    if (isMixed && (name === 'basic.recover' || given.deliveryTag === 0)) return [];
    if (given.deliveryTag === 0) this.settle(() => true);
    this.track(name, given);
    const args = { ...given, arguments: tableOf(given.arguments ?? {}) };
    const frames = [frame(1, this.number, encodeMethod(name, args as never))];
    if (!WITHOUT_REPLY.includes(name)) this.expected.push(true);
    if (body === undefined) return frames;
    const headers = properties.headers === undefined ? undefined : tableOf(properties.headers as Fields);
    const header = encodeHeader({ ...properties, headers }, body.length);
    return [...frames, frame(2, this.number, header), frame(3, this.number, Buffer.from(body))];
  }

  /** Updates the client's view of the channel for a method that is being sent. */
  private track(name: MethodName, args: Fields): void {
    if (name === 'basic.consume') this.consumes = true;
    if (name === 'basic.publish' && this.confirming) this.unconfirmed.add(++this.published);
    else if (name === 'confirm.select') this.confirming = true;
    else if (name === 'basic.get') this.getsNoAck = args.noAck === true;
    else if (name === 'basic.consume' && args.noAck) this.noAckConsumers.add(args.consumerTag);
    else if (name === 'basic.recover') this.unacknowledged = [];
    else if (name === 'tx.select') this.uncommitted ??= [];
    else if (name === 'tx.commit') this.uncommitted?.splice(0);
    else if (name === 'tx.rollback') this.unacknowledged.push(...(this.uncommitted?.splice(0) ?? []));
  }

  /**
   * Selects a delivery by its body, because the order of delivery tags across consumers is not defined. For the same
   * reason, `multiple` applies only to deliveries that one consumer received in the order of publishing.
   */
  private pickDelivery(pick: number, given: Fields): Fields | undefined {
    const numberOf = ({ body }: Delivery) => Number.parseInt(body.slice(1), 10);
    const byBody = this.unacknowledged.toSorted((a, b) => numberOf(a) - numberOf(b));
    const picked = byBody[pick % byBody.length];
    if (picked === undefined) return undefined;
    const isOrdered = byBody.every(
      ({ tag, consumer }, index) => consumer === picked.consumer && tag > (byBody[index - 1]?.tag ?? 0),
    );
    const multiple = given.multiple === true && isOrdered;
    this.settle((tag) => tag === picked.tag || (multiple && tag < picked.tag));
    return { ...given, deliveryTag: picked.tag, multiple };
  }

  private settle(covers: (tag: number) => boolean): void {
    this.uncommitted?.push(...this.unacknowledged.filter(({ tag }) => covers(tag)));
    this.unacknowledged = this.unacknowledged.filter(({ tag }) => !covers(tag));
  }

  private receive({ name, args }: Method, content?: Content): void {
    const { number } = this;
    if (name === 'basic.ack' || name === 'basic.nack') {
      for (const tag of this.unconfirmed) {
        if (tag !== args.deliveryTag && !(args.multiple && tag < args.deliveryTag)) continue;
        this.unconfirmed.delete(tag);
        this.note(`channel ${number} confirm ${tag}`, name);
      }
    } else if (name === 'basic.return') this.note(`channel ${number} return`, this.show(args, content));
    else if (name === 'basic.cancel') this.note(`consumer ${args.consumerTag}`, name);
    else if (name === 'basic.deliver') {
      const { consumerTag, deliveryTag, ...rest } = args;
      if (!this.noAckConsumers.has(consumerTag))
        this.unacknowledged.push({ tag: Number(deliveryTag), body: content!.body, consumer: consumerTag });
      this.note(`consumer ${consumerTag}`, this.show(rest, content));
    } else if (name === 'channel.close') {
      this.connection.send(method(number, 'channel.close-ok', {}));
      this.note(`channel ${number}`, `${name} ${args.replyCode} for method ${args.classId}.${args.methodId}`);
      this.closed();
    } else {
      const { deliveryTag, ...rest } = args as Fields;
      if (name === 'basic.get-ok' && !this.getsNoAck)
        this.unacknowledged.push({ tag: Number(deliveryTag), body: content!.body });
      if (this.expected.shift() !== false) this.note(`channel ${number}`, `${name} ${this.show(rest, content)}`.trim());
      if (name === 'channel.close-ok') this.closed();
    }
  }

  private closed(): void {
    // It is not defined which of its last publishes a closing channel still confirms.
    for (const stream of this.events.keys()) if (stream.includes('confirm')) this.events.delete(stream);
    this.consumes = false;
    this.isOpen = false;
    this.wasClosed = true;
    this.expected = [];
    this.confirming = false;
    this.published = 0;
    this.unconfirmed.clear();
    this.unacknowledged = [];
    this.uncommitted = undefined;
  }

  private note(stream: string, line: string): void {
    this.events.set(stream, [...(this.events.get(stream) ?? []), line]);
  }

  private show(args: object, content?: Content): string {
    const { headers, ...properties } = content?.properties ?? {};
    const shown = normalizeHeaders(plainTable(headers ?? new Map()), this.isCurrent);
    const fields = Object.entries({ body: content?.body, ...args, ...properties, ...shown });
    return fields.flatMap(([name, value]) => (value ? `${name}=${JSON.stringify(value)}` : [])).join(' ');
  }
}
