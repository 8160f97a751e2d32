import { Broker, type BrokerOptions } from '../../../dispatcher/dist/amqp/broker/broker.js';
import { toNative } from '../../../dispatcher/dist/amqp/broker/format/native-form.js';
import type {
  BrokerChannel,
  BrokerConnection,
  BrokerConsumer,
  ConnectionTerms,
  ConsumerTerms,
  DeliveredMessages,
  DeliveryOrigin,
  QueueTerms,
  StoredContent,
} from '../../../dispatcher/dist/amqp/broker/ports.js';
import { type ContentProperties, decodeProperties, encodeHeader } from '../../../dispatcher/dist/amqp/codec/content.js';
import { AmqpError } from '../../../dispatcher/dist/amqp/codec/reply.js';
import { EMPTY_TABLE, type FieldTable, type FieldValue } from '../../../dispatcher/dist/amqp/codec/table.js';
import { MemoryQueueEngine } from './memory-queue-engine.js';

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export const text = (value: string): FieldValue => ({ type: 'S', value });
export const int = (value: number): FieldValue => ({ type: 'I', value });
export const table = (fields: Readonly<Record<string, FieldValue>> = {}): FieldTable => new Map(Object.entries(fields));

/** A message that a consumer has received from the broker. */
export interface Received {
  readonly exchange: string;
  readonly routingKey: string;
  readonly body: string;
  readonly properties: ContentProperties;
  readonly redelivered: boolean;
  readonly sequence: number;
  readonly origin: DeliveryOrigin;
}

/** Decodes the message at the current position of `content`. */
function read(content: StoredContent): Pick<Received, 'exchange' | 'routingKey' | 'body' | 'properties'> {
  const { bytes, routeStart, routeEnd, propertiesStart, bodyStart, bodyEnd } = content;
  const keyAt = routeStart + 1 + bytes[routeStart]!;
  return {
    exchange: decoder.decode(bytes.subarray(routeStart + 1, keyAt)),
    routingKey: decoder.decode(bytes.subarray(keyAt + 1, routeEnd)),
    properties: decodeProperties(bytes, propertiesStart, bodyStart),
    body: decoder.decode(bytes.subarray(bodyStart, bodyEnd)),
  };
}

function receive({ content, origin, first, count, redelivered }: DeliveredMessages): Received[] {
  return Array.from({ length: count }, (_, index) => {
    content.next();
    return { ...read(content), origin, sequence: first + index, redelivered };
  });
}

/** An AMQP consumer that records its deliveries. */
export class BrokerTestConsumer {
  readonly got: Received[] = [];
  ready = true;
  cancelled = false;
  handle!: BrokerConsumer;

  get bodies(): string {
    return this.got.map(({ body }) => body).join(' ');
  }

  /** Returns and clears the recorded deliveries. */
  take(): Received[] {
    return this.got.splice(0);
  }
}

export function ack(...messages: readonly Received[]): void {
  for (const { origin, sequence } of messages) origin.ack([{ first: sequence, last: sequence }]);
}

export function nack(requeue: boolean, ...messages: readonly Received[]): void {
  for (const { origin, sequence } of messages) origin.nack([{ first: sequence, last: sequence }], requeue);
}

/** A broker channel that tests call directly, without the AMQP wire protocol. */
export class TestChannel {
  readonly confirmed: number[] = [];
  readonly refused: number[] = [];
  readonly returned: string[] = [];
  readonly channel: BrokerChannel;
  private number = 0;
  private tags = 0;

  constructor(
    private readonly world: MemoryAmqpBroker,
    readonly connection: BrokerConnection,
  ) {
    const numbers = (first: number, count: number) => Array.from({ length: count }, (_, index) => first + index);
    this.channel = connection.openChannel({
      confirmed: (first, count) => void this.confirmed.push(...numbers(first, count)),
      refused: (first, count) => void this.refused.push(...numbers(first, count)),
      returned: (code, _text, content) => {
        content.next();
        this.returned.push(`${code} ${read(content).body}`);
      },
    });
  }

  async queue(name: string, more: Partial<QueueTerms> & { readonly args?: FieldTable } = {}): Promise<string> {
    const { args = EMPTY_TABLE, ...terms } = more;
    const flags = { durable: false, exclusive: false, autoDelete: false };
    const declared = this.channel.declareQueue({ name, ...flags, arguments: args, ...terms });
    return (await this.world.done(declared)).name;
  }

  async exchange(name: string, type: string, more: { readonly [flag: string]: boolean } = {}, args = EMPTY_TABLE) {
    const flags = { durable: false, autoDelete: false, internal: false, ...more };
    await this.world.done(this.channel.declareExchange({ name, type, ...flags, arguments: args }));
  }

  async bind(source: string, destination: string, routingKey = '', args = EMPTY_TABLE): Promise<void> {
    await this.world.done(this.channel.bindQueue({ source, destination, routingKey, arguments: args }));
  }

  async unbind(source: string, destination: string, routingKey = '', args = EMPTY_TABLE): Promise<void> {
    await this.world.done(this.channel.unbindQueue({ source, destination, routingKey, arguments: args }));
  }

  async bindExchange(source: string, destination: string, routingKey = ''): Promise<void> {
    await this.world.done(this.channel.bindExchange({ source, destination, routingKey, arguments: EMPTY_TABLE }));
  }

  /** Publishes without waiting. Messages are numbered from 1, like publisher confirms. */
  send(exchange: string, key: string, body: string, properties: ContentProperties = {}, mandatory = false): void {
    const content = encoder.encode(body);
    const header = encodeHeader(properties, content.length);
    const bytes = new Uint8Array(header.length + content.length + 2);
    bytes.set(header, 1);
    bytes.set(content, header.length + 2);
    this.channel.publish(this.channel.target(exchange, key), {
      bytes,
      headerStart: 1,
      headerEnd: header.length + 1,
      bodyStart: header.length + 2,
      bodyEnd: bytes.length,
      mandatory,
      number: ++this.number,
    });
    // Overwrite the buffer to check that the broker has copied the message.
    bytes.fill(0);
  }

  /** Publishes messages to a queue and waits until they are stored. */
  async fill(queue: string, ...bodies: readonly string[]): Promise<void> {
    for (const body of bodies) this.send('', queue, body);
    this.channel.flush();
    await this.world.settle();
  }

  async consume(queue: string, more: Partial<ConsumerTerms> = {}): Promise<BrokerTestConsumer> {
    const consumer = new BrokerTestConsumer();
    const terms = { queue, tag: `tag ${++this.tags}`, noAck: false, exclusive: false, arguments: EMPTY_TABLE, ...more };
    const port = {
      get ready() {
        return consumer.ready;
      },
      deliver: (delivery: DeliveredMessages) => void consumer.got.push(...receive(delivery)),
      cancelled: () => {
        consumer.cancelled = true;
      },
    };
    consumer.handle = await this.world.done(this.channel.consume(terms, port));
    consumer.handle.start();
    await this.world.settle();
    return consumer;
  }

  /** Runs `basic.get` and returns the message together with the number of remaining messages. */
  async get(queue: string, noAck = false): Promise<(Received & { readonly remaining: number }) | undefined> {
    const got = await this.world.done(this.channel.get(queue, { noAck }));
    return got && { ...receive(got.delivery)[0]!, remaining: got.remaining };
  }

  /** Removes all ready messages from a queue and returns their bodies, separated by spaces. */
  async drain(queue: string): Promise<string> {
    const bodies: string[] = [];
    for (let got = await this.get(queue, true); got !== undefined; got = await this.get(queue, true))
      bodies.push(got.body);
    return bodies.join(' ');
  }

  count(queue: string): number {
    const status = this.channel.checkQueue(queue);
    if (status instanceof Promise) throw new Error(`the queue ${queue} is still expiring messages`);
    return status.messages;
  }

  close(): void {
    this.channel.close();
  }
}

/** The AMQP broker without sockets, on a virtual clock and a simulated disk. */
export class MemoryAmqpBroker {
  readonly queues = new MemoryQueueEngine();
  broker!: Broker;
  readonly events: string[] = [];

  private constructor(private readonly options: Partial<BrokerOptions>) {}

  static async start(options: Partial<BrokerOptions> = {}): Promise<MemoryAmqpBroker> {
    const world = new MemoryAmqpBroker(options);
    world.queues.readNative = toNative;
    await world.queues.open();
    world.open();
    return world;
  }

  /** Opens a new broker on the current queue engine. */
  open(): void {
    const { queues, runtime: world } = this.queues;
    this.broker = new Broker({
      queues,
      random: world.random,
      log: queues.log,
      date: () => this.queues.date,
      codes: { from: 900_000, to: 999_999 },
      ...this.options,
    });
    this.broker.open();
  }

  /** Simulates a crash and a restart of the broker. */
  async crash(): Promise<void> {
    this.broker.close();
    await this.queues.crash();
    this.open();
    await this.settle();
  }

  connect(terms: Partial<ConnectionTerms> = {}): TestChannel {
    const note = (event: string) => void this.events.push(event);
    const connection = this.broker.connect(
      { vhost: '/', user: 'guest', peer: 'test', ...terms },
      {
        resume: () => note('resume'),
        blocked: () => note('blocked'),
        unblocked: () => note('unblocked'),
        ended: ({ code }) => note(`ended ${code}`),
      },
    );
    return new TestChannel(this, connection);
  }

  /** Advances the virtual clock until a promise settles. */
  async done<T>(promise: Promise<T>): Promise<T> {
    let over = false;
    const end = () => {
      over = true;
    };
    promise.then(end, end);
    for (let round = 0; round < 100 && !over; round++) await this.queues.settle();
    if (!over) throw new Error('the promise did not settle');
    return promise;
  }

  /** Returns the AMQP reply code that a call throws, or 0 if the call succeeds. */
  async code(call: () => unknown): Promise<number> {
    try {
      const result = call();
      if (result instanceof Promise) await this.done(result);
      return 0;
    } catch (error) {
      if (error instanceof AmqpError) return error.code;
      throw error;
    }
  }

  settle(): Promise<void> {
    return this.queues.settle();
  }

  advance(ms: number): Promise<void> {
    return this.queues.advance(ms);
  }
}
