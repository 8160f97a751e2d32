import type {
  BrokerChannel,
  BrokerConnection,
  BrokerPort,
  ChannelPort,
  ConnectionPort,
  ConnectionTerms,
  ConsumerPort,
  ConsumerTerms,
  DeliveredMessages,
  DeliveryOrigin,
  PublishedContent,
  PublishTarget,
  StoredContent,
} from '../../../../dispatcher/dist/amqp/broker/ports.js';
import { CONTENT } from '../../../../dispatcher/dist/amqp/codec/content.js';
import { AmqpError } from '../../../../dispatcher/dist/amqp/codec/reply.js';

interface KeptMessage {
  readonly sequence: number;
  readonly bytes: Uint8Array;
  readonly propertiesStart: number;
  readonly bodyStart: number;
  redelivered: boolean;
}

interface QueueConsumer {
  readonly terms: ConsumerTerms;
  readonly port: ConsumerPort;
  started: boolean;
  capacity: number;
}

/** Iterates over an array of messages. */
class ListContent implements StoredContent {
  bytes: Uint8Array = new Uint8Array(0);
  readonly routeStart = 0;
  routeEnd = 0;
  propertiesStart = 0;
  bodyStart = 0;
  bodyEnd = 0;
  private at = 0;

  constructor(private readonly messages: readonly KeptMessage[]) {}

  next(): boolean {
    const message = this.messages[this.at++];
    if (message === undefined) return false;
    this.bytes = message.bytes;
    this.routeEnd = message.propertiesStart;
    this.propertiesStart = message.propertiesStart;
    this.bodyStart = message.bodyStart;
    this.bodyEnd = message.bytes.length;
    return true;
  }
}

/** A queue of `MemoryBroker`. */
export class MemoryQueue implements DeliveryOrigin {
  ready: KeptMessage[] = [];
  readonly inFlight = new Map<number, { message: KeptMessage; consumer: QueueConsumer | undefined }>();
  readonly consumers: QueueConsumer[] = [];
  readonly rejected: number[] = [];
  private sequence = 0;

  constructor(readonly name: string) {}

  add(target: PublishTarget, { bytes, headerStart, headerEnd, bodyStart, bodyEnd }: PublishedContent): void {
    const short = (text: string) => [Buffer.from([Buffer.byteLength(text)]), Buffer.from(text)];
    const route = Buffer.concat([...short(target.exchange), ...short(target.routingKey)]);
    const properties = bytes.subarray(headerStart + CONTENT.flags, headerEnd);
    const kept = Buffer.concat([route, properties, bytes.subarray(bodyStart, bodyEnd)]);
    this.ready.push({
      sequence: ++this.sequence,
      bytes: kept,
      propertiesStart: route.length,
      bodyStart: route.length + properties.length,
      redelivered: false,
    });
  }

  take(count: number, consumer: QueueConsumer | undefined, noAck: boolean): DeliveredMessages {
    const { redelivered } = this.ready[0]!;
    let end = 1;
    const continuesRun = (index: number) =>
      this.ready[index]?.sequence === this.ready[index - 1]!.sequence + 1 &&
      this.ready[index]!.redelivered === redelivered;
    while (end < count && continuesRun(end)) end++;
    const messages = this.ready.splice(0, end);
    if (!noAck) for (const message of messages) this.inFlight.set(message.sequence, { message, consumer });
    const content = new ListContent(messages);
    return { origin: this, first: messages[0]!.sequence, count: messages.length, redelivered, content };
  }

  deal(): void {
    for (const consumer of this.consumers) {
      while (consumer.started && consumer.capacity > 0 && this.ready.length > 0 && consumer.port.ready) {
        const delivery = this.take(consumer.capacity, consumer, consumer.terms.noAck);
        if (!consumer.terms.noAck) consumer.capacity -= delivery.count;
        consumer.port.deliver(delivery);
      }
    }
  }

  private settle(ranges: Parameters<DeliveryOrigin['ack']>[0], each: (message: KeptMessage) => void): void {
    for (const { first, last } of ranges) {
      for (let sequence = first; sequence <= last; sequence++) {
        const { message, consumer } = this.inFlight.get(sequence)!;
        this.inFlight.delete(sequence);
        if (consumer !== undefined) consumer.capacity++;
        each(message);
      }
    }
    this.ready.sort((a, b) => a.sequence - b.sequence);
    queueMicrotask(() => this.deal());
  }

  ack(ranges: Parameters<DeliveryOrigin['ack']>[0]): void {
    this.settle(ranges, () => {});
  }

  nack(ranges: Parameters<DeliveryOrigin['nack']>[0], requeue: boolean): void {
    this.settle(ranges, (message) => {
      message.redelivered = true;
      if (requeue) this.ready.push(message);
      else this.rejected.push(message.sequence);
    });
  }

  requeue(of: (consumer: QueueConsumer | undefined) => boolean): void {
    const sequences = [...this.inFlight].filter(([, { consumer }]) => of(consumer)).map(([sequence]) => sequence);
    if (sequences.length > 0)
      this.nack(
        sequences.map((first) => ({ first, last: first })),
        true,
      );
  }
}

/**
 * A minimal broker for connection tests. Queues are in memory, the default exchange routes by queue name, and every
 * other exchange is a fanout.
 */
export class MemoryBroker implements BrokerPort {
  readonly queues = new Map<string, MemoryQueue>();
  readonly bound = new Map<string, Set<string>>([['amq.fanout', new Set()]]);
  readonly connections: { terms: ConnectionTerms; port: ConnectionPort; made: MemoryConnection }[] = [];
  blockedReason: string | undefined = undefined;
  congested = false;
  /** If set, publishes are confirmed only when `sendConfirms` is called. */
  slow = false;
  /** Publishes with this body are rejected. */
  refusedBody = 'refuse me';

  connect(terms: ConnectionTerms, port: ConnectionPort): BrokerConnection {
    if (terms.vhost !== '/') throw new AmqpError('NOT_ALLOWED', `vhost ${terms.vhost} not found`);
    const made = new MemoryConnection(this);
    this.connections.push({ terms, port, made });
    return made;
  }

  find(name: string): MemoryQueue {
    const queue = this.queues.get(name);
    if (queue === undefined) throw new AmqpError('NOT_FOUND', `no queue '${name}' in vhost '/'`);
    return queue;
  }
}

class MemoryConnection implements BrokerConnection {
  readonly hasUnacknowledged = false;
  readonly channels: MemoryChannel[] = [];
  closed = false;

  constructor(readonly broker: MemoryBroker) {}

  get blockedReason(): string | undefined {
    return this.broker.blockedReason;
  }

  get congested(): boolean {
    return this.broker.congested;
  }

  unread(): void {}
  checkUnread(): void {}

  drain(): void {}

  openChannel(port: ChannelPort): BrokerChannel {
    const channel = new MemoryChannel(this.broker, port);
    this.channels.push(channel);
    return channel;
  }

  wake(): void {
    for (const queue of this.broker.queues.values()) queue.deal();
  }

  async close(): Promise<void> {
    this.closed = true;
    for (const channel of this.channels) channel.close();
  }
}

class MemoryChannel implements BrokerChannel {
  readonly feedsItself = false;
  readonly maxMessage = Number.POSITIVE_INFINITY;
  readonly maxTransaction = Number.POSITIVE_INFINITY;
  private readonly consumers: QueueConsumer[] = [];
  private prefetch = 1000;
  private readonly touched = new Set<MemoryQueue>();
  private confirms: { number: number; taken: boolean }[] = [];
  private last = '';
  private onSettled = () => {};

  constructor(
    private readonly broker: MemoryBroker,
    private readonly port: ChannelPort,
  ) {}

  async declareExchange({ name }: { name: string }): Promise<void> {
    if (!this.broker.bound.has(name)) this.broker.bound.set(name, new Set());
  }

  checkExchange(name: string): void {
    if (!this.broker.bound.has(name)) throw new AmqpError('NOT_FOUND', `no exchange '${name}' in vhost '/'`);
  }

  async deleteExchange(name: string): Promise<void> {
    this.broker.bound.delete(name);
  }

  async bindExchange(): Promise<void> {}
  async unbindExchange(): Promise<void> {}

  async declareQueue({ name }: { name: string }) {
    this.last = name === '' ? `amq.gen-${this.broker.queues.size}` : name;
    if (!this.broker.queues.has(this.last)) this.broker.queues.set(this.last, new MemoryQueue(this.last));
    return this.checkQueue(this.last);
  }

  checkQueue(name: string) {
    const queue = this.broker.find(name);
    return { name, messages: queue.ready.length, consumers: queue.consumers.length };
  }

  async deleteQueue(name: string): Promise<number> {
    const queue = this.broker.queues.get(name);
    this.broker.queues.delete(name);
    for (const { port } of queue?.consumers ?? []) port.cancelled();
    return queue?.ready.length ?? 0;
  }

  async bindQueue({ source, destination }: { source: string; destination: string }): Promise<void> {
    this.checkExchange(source);
    this.broker.bound.get(source)!.add(destination || this.last);
  }

  async unbindQueue({ source, destination }: { source: string; destination: string }): Promise<void> {
    this.broker.bound.get(source)?.delete(destination);
  }

  async purgeQueue(name: string): Promise<number> {
    return this.broker.find(name).ready.splice(0).length;
  }

  checkPermissions(): void {}

  consumedQueues(): string[] {
    return [];
  }

  target(exchange: string, routingKey: string): PublishTarget {
    if (exchange !== '') this.checkExchange(exchange);
    return { exchange, routingKey };
  }

  reserve(target: PublishTarget): PublishTarget {
    return target;
  }

  publish(target: PublishTarget, content: PublishedContent): void {
    const { exchange, routingKey } = target;
    const names = exchange === '' ? [routingKey] : [...this.broker.bound.get(exchange)!];
    const queues = names.flatMap((name) => this.broker.queues.get(name) ?? []);
    const text = Buffer.from(content.bytes.subarray(content.bodyStart, content.bodyEnd)).toString();
    const taken = text !== this.broker.refusedBody;
    if (taken) {
      for (const queue of queues) {
        queue.add(target, content);
        this.touched.add(queue);
      }
    }
    if (queues.length === 0 && content.mandatory) {
      const lost = new MemoryQueue('');
      lost.add(target, content);
      this.port.returned(312, 'NO_ROUTE', new ListContent(lost.ready));
    }
    if (content.number > 0) this.confirms.push({ number: content.number, taken });
  }

  expect(): void {}
  buffered(): void {}

  publishesSettled(): Promise<void> | undefined {
    if (this.confirms.length === 0) return undefined;
    return new Promise((resolve) => {
      this.onSettled = resolve;
    });
  }

  flush(): void {
    for (const queue of this.touched) queue.deal();
    this.touched.clear();
    if (!this.broker.slow) this.sendConfirms();
  }

  /** Confirms or rejects the pending publishes, in reverse order. */
  sendConfirms(): void {
    this.onSettled();
    for (const { number, taken } of this.confirms.splice(0).reverse()) {
      if (taken) this.port.confirmed(number, 1);
      else this.port.refused(number, 1);
    }
  }

  requeueTogether(work: () => void): void {
    work();
  }

  setPrefetch(count: number): void {
    this.prefetch = count || 1000;
  }

  async consume(terms: ConsumerTerms, port: ConsumerPort) {
    const queue = this.broker.find(terms.queue);
    const consumer: QueueConsumer = { terms, port, started: false, capacity: this.prefetch };
    queue.consumers.push(consumer);
    this.consumers.push(consumer);
    return {
      start: () => {
        consumer.started = true;
        queue.deal();
      },
      cancel: async () => {
        queue.consumers.splice(queue.consumers.indexOf(consumer), 1);
      },
    };
  }

  async get(name: string, { noAck }: { noAck: boolean }) {
    const queue = this.broker.find(name);
    if (queue.ready.length === 0) return undefined;
    const delivery = queue.take(1, undefined, noAck);
    return { delivery, remaining: queue.ready.length };
  }

  close(): void {
    for (const queue of this.broker.queues.values()) {
      for (const consumer of this.consumers) {
        const index = queue.consumers.indexOf(consumer);
        if (index >= 0) queue.consumers.splice(index, 1);
      }
      queue.requeue((consumer) => consumer === undefined || this.consumers.includes(consumer));
    }
  }
}
