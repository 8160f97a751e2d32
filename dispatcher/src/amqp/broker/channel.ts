import { FairShare } from '../../queues/index.js';
import { AmqpError } from '../codec/reply.js';
import type { BrokerConnectionImpl } from './connection.js';
import type { AmqpDrain } from './drain.js';
import { cleanName, describeResource, type NamedKind, randomName } from './names.js';
import type {
  BindingTerms,
  BrokerChannel,
  BrokerConsumer,
  ChannelPort,
  ConsumerPort,
  ConsumerTerms,
  ExchangeTerms,
  GotMessage,
  PublishedContent,
  PublishTarget,
  QueueStatus,
  QueueTerms,
} from './ports.js';
import { ChannelPublisher, type PublisherTerms, REPLY_TO } from './publish/channel-publisher.js';
import type { ConnectionFlow } from './publish/connection-flow.js';
import { ExchangeTarget, type Target } from './publish/publish-target.js';
import { AmqpQueue } from './queues/amqp-queue.js';
import { whenDeadLettered, whenExpired } from './queues/pending-expiry.js';
import { consumerPriority, QueueArguments } from './queues/queue-arguments.js';
import { type PrefetchLimiter, QueueConsumer, UNLIMITED } from './queues/queue-consumer.js';
import { QueueGetter } from './queues/queue-getter.js';

/** @limit Consumers per channel | {count} | Error 530 */
const MAX_CONSUMERS = 10_000;
/**
 * Fraction of the memory limit for one transaction, which is copied when it commits.
 * @limit Transaction, as a share of `memory.limit` | {share} | Channel error 406
 */
const MAX_TRANSACTION = 1 / 8;

/** Broker-side state of an AMQP channel: its publisher, consumers and prefetch limits. */
export class BrokerChannelImpl implements BrokerChannel, PrefetchLimiter, PublisherTerms {
  replyQueue: string | undefined = undefined;
  private readonly publishing: ChannelPublisher;
  readonly consumers = new Set<QueueConsumer>();
  private readonly getters = new Map<AmqpQueue, QueueGetter>();
  /** Name of the last queue declared on this channel, used when a method has an empty queue name. */
  private lastQueue = '';
  /** Prefetch count for new consumers. 0 means unlimited. */
  prefetch = 0;
  /** Prefetch count shared by all consumers of the channel. 0 means unlimited. */
  limit = 0;
  unacked = 0;
  feedsItself = false;
  /** Memory used by the publishes whose outcome is not known yet, in bytes. */
  private pendingBytes = 0;
  private onSettled: (() => void) | undefined = undefined;
  bufferedBytes = 0;
  readonly prefetchShare = new FairShare<QueueConsumer>(() => this.capacity);
  /** Whether the channel is being closed because it has lost a permission. */
  private isRevoked = false;

  constructor(
    readonly connection: BrokerConnectionImpl,
    readonly port: ChannelPort,
  ) {
    this.publishing = new ChannelPublisher(this, port, connection.host.context.queues);
  }

  private get host() {
    return this.connection.host;
  }

  // ---- Declarations ----

  /** Applies a topology change and waits until its durable parts are stored. */
  private async change<T>(make: () => T): Promise<T> {
    this.connection.flush();
    const result = make();
    await this.host.context.stored();
    return result;
  }

  async declareExchange(terms: ExchangeTerms): Promise<void> {
    await this.change(() => this.host.declareExchange(terms, this.connection.user));
  }

  checkExchange(name: string): void {
    this.host.checkExchange(name);
  }

  deleteExchange(name: string, { ifUnused }: { readonly ifUnused: boolean }): Promise<void> {
    return this.change(() => this.host.deleteExchange(name, ifUnused, this.connection.user));
  }

  bindExchange(binding: BindingTerms): Promise<void> {
    return this.change(() => this.host.bind('exchange', binding, this.connection.user));
  }

  unbindExchange(binding: BindingTerms): Promise<void> {
    return this.change(() => this.host.unbind('exchange', binding, this.connection.user));
  }

  async declareQueue(terms: QueueTerms): Promise<QueueStatus> {
    if (terms.name.startsWith(REPLY_TO)) return this.checkQueue(terms.name);
    const queue = await this.change(() => this.host.declareQueue(terms, this.connection.user));
    this.lastQueue = queue.name;
    return whenExpired(queue)?.then(() => statusOf(queue)) ?? statusOf(queue);
  }

  checkQueue(name: string): QueueStatus | Promise<QueueStatus> {
    if (name.startsWith(REPLY_TO)) return this.checkReplyAddress(cleanName(name));
    const queue = this.queue(name);
    queue.touch();
    this.lastQueue = queue.name;
    return whenExpired(queue)?.then(() => statusOf(queue)) ?? statusOf(queue);
  }

  /**
   * Handles a declaration of the direct reply-to pseudo-queue, which always exists, or of a reply address. Any
   * connection may declare a reply address to find out whether the caller is still waiting.
   * @throws AmqpError NOT_FOUND
   */
  private checkReplyAddress(name: string): QueueStatus {
    if (name !== REPLY_TO && !this.host.queues.has(name)) {
      throw new AmqpError('NOT_FOUND', `no ${describeResource('queue', name, this.host.name)}`);
    }
    this.lastQueue = name;
    return { name, messages: 0, consumers: 1 };
  }

  async deleteQueue(name: string, options: { readonly ifUnused: boolean; readonly ifEmpty: boolean }): Promise<number> {
    const moving = options.ifEmpty ? whenDeadLettered(this.host.queues.get(this.queueName(name))) : undefined;
    if (moving !== undefined) await moving;
    return this.change(() => this.host.deleteQueue(this.queueName(name), options, this.connection.user));
  }

  bindQueue(binding: BindingTerms): Promise<void> {
    return this.change(() => this.host.bind('queue', this.completed(binding), this.connection.user));
  }

  unbindQueue(binding: BindingTerms): Promise<void> {
    return this.change(() => this.host.unbind('queue', this.completed(binding), this.connection.user));
  }

  async purgeQueue(name: string): Promise<number> {
    const expiring = whenExpired(this.readableQueue(name));
    if (expiring !== undefined) await expiring;
    return this.change(() => this.readableQueue(name).purge());
  }

  /**
   * Resolves an empty queue name to the last queue declared on this channel.
   * @throws AmqpError NOT_FOUND
   */
  private queueName(name: string): string {
    if (name !== '') return cleanName(name);
    if (this.lastQueue === '') throw new AmqpError('NOT_FOUND', 'no previously declared queue');
    return this.lastQueue;
  }

  /**
   * Applies AMQP's binding defaults. If the queue name and routing key are both empty, both default to the name of the
   * last declared queue.
   */
  private completed(binding: BindingTerms): BindingTerms {
    const destination = this.queueName(binding.destination);
    const isShort = binding.destination === '' && binding.routingKey === '';
    return { ...binding, destination, routingKey: isShort ? destination : binding.routingKey };
  }

  private queue(name: string): AmqpQueue {
    return this.host.queue(this.queueName(name), this.connection.user);
  }

  private readableQueue(name: string): AmqpQueue {
    this.checkRight('read', 'queue', this.queueName(name));
    return this.queue(name);
  }

  private checkRight(right: 'read' | 'write', kind: NamedKind, name: string): void {
    this.host.checkRight(this.connection.user, right, kind, name);
  }

  consumedQueues(): string[] {
    return [...this.consumers].flatMap(({ queue: { name }, isCancelled }) =>
      isCancelled || name === this.replyQueue ? [] : name,
    );
  }

  checkPermissions(pending: readonly PublishTarget[]): void {
    try {
      for (const name of this.consumedQueues()) this.checkRight('read', 'queue', name);
      for (const name of new Set(pending.map(({ exchange }) => exchange))) this.checkRight('write', 'exchange', name);
    } catch (error) {
      this.isRevoked = true;
      throw error;
    }
  }

  // ---- Publishing ----

  get user(): string {
    return this.connection.user.name;
  }

  unrouted(count: number): void {
    this.host.context.queues.failures.note('unroutable', '', 0, count);
  }

  refusedUserId(userId: string): void {
    this.connection.terms.refusedUserId?.(userId);
  }

  get flow(): ConnectionFlow {
    return this.connection.flow;
  }

  unconfirmed(change: number): void {
    this.pendingBytes += change;
    if (this.pendingBytes === 0) {
      this.feedsItself = false;
      this.onSettled?.();
      this.onSettled = undefined;
    }
    this.flow.unconfirmed(change);
  }

  publishesSettled(): Promise<void> | undefined {
    if (this.pendingBytes === 0) return undefined;
    return new Promise((resolve) => {
      this.onSettled = resolve;
    });
  }

  admit(queues: readonly AmqpQueue[], count: number): boolean {
    return this.drain?.admit(queues, count, () => this.connection.heldQueues()) ?? true;
  }

  routed(queues: readonly AmqpQueue[]): void {
    if (this.feedsItself || this.consumers.size + this.getters.size === 0) return;
    for (const queue of queues) if (queue.isBounded && this.reads(queue)) this.feedsItself = true;
  }

  private reads(queue: AmqpQueue): boolean {
    for (const consumer of this.consumers) if (consumer.queue === queue) return true;
    return this.getters.has(queue);
  }

  get maxMessage(): number {
    return this.flow.backpressure.memory.maxMessage;
  }

  get maxTransaction(): number {
    return this.flow.backpressure.memory.share(MAX_TRANSACTION);
  }

  expect(target: PublishTarget, bytes: number): void {
    this.flow.expect((target as Target).route().queues, bytes, this.bufferedBytes);
  }

  buffered(bytes: number): void {
    this.flow.incoming(bytes - this.bufferedBytes);
    this.bufferedBytes = bytes;
  }

  target(exchange: string, routingKey: string): PublishTarget {
    this.checkRight('write', 'exchange', exchange);
    return new ExchangeTarget(this.host, exchange, routingKey);
  }

  reserve(target: PublishTarget, content: PublishedContent): PublishTarget {
    return this.publishing.reserve(target as Target, content);
  }

  publish(target: PublishTarget, content: PublishedContent): void {
    this.connection.publishing.add(this);
    this.publishing.publish(target as Target, content);
  }

  flush(): void {
    this.publishing.flush();
    this.connection.publishing.delete(this);
  }

  // ---- Consuming ----

  setPrefetch(count: number, global: boolean): void {
    if (!global) this.prefetch = count;
    // As in RabbitMQ, setting the per-consumer limit removes the channel-wide limit.
    this.limit = global ? count : 0;
    this.prefetchShare.resume();
  }

  async consume(terms: ConsumerTerms, port: ConsumerPort): Promise<BrokerConsumer> {
    this.connection.flush();
    if (this.consumers.size >= MAX_CONSUMERS) {
      throw new AmqpError('NOT_ALLOWED', `reached maximum (${MAX_CONSUMERS}) of consumers per channel`);
    }
    const isReply = terms.queue === REPLY_TO;
    const queue = isReply ? this.openReplyQueue(terms) : this.readableQueue(terms.queue);
    const { tag, noAck, exclusive, arguments: args } = terms;
    const priority = isReply ? 0 : consumerPriority(args, queue.place, queue.args.type);
    const consumer = new QueueConsumer(queue, this, { tag, noAck, exclusive, prefetch: this.prefetch, priority }, port);
    queue.add(consumer);
    this.consumers.add(consumer);
    await Promise.all([this.host.context.stored(), queue.whenDeliverable()]);
    return consumer;
  }

  /**
   * Creates the channel's private direct reply-to queue. The queue has an unguessable name and is deleted with its
   * consumer.
   */
  private openReplyQueue({ noAck }: ConsumerTerms): AmqpQueue {
    if (!noAck) throw new AmqpError('PRECONDITION_FAILED', 'reply consumer cannot acknowledge');
    if (this.replyQueue !== undefined) throw new AmqpError('PRECONDITION_FAILED', 'reply consumer already set');
    const name = randomName(`${REPLY_TO}.`, this.host.context.random);
    const args = QueueArguments.read(new Map(), name);
    const queue = this.host.addQueue({ name, durable: false, autoDelete: true, args, owner: this.connection });
    this.replyQueue = name;
    return queue;
  }

  async get(name: string, { noAck }: { readonly noAck: boolean }): Promise<GotMessage | undefined> {
    this.connection.flush();
    const queue = this.readableQueue(name);
    // The close of the connection answers the client, which would take `get-empty` for the end of its work.
    if (this.isDraining && !this.drain?.allowance(queue, noAck)) return new Promise(() => {});
    let getter = this.getters.get(queue);
    if (getter === undefined) {
      getter = new QueueGetter(queue, this);
      this.getters.set(queue, getter);
    }
    return getter.get(noAck);
  }

  get isDraining(): boolean {
    return this.connection.isDraining || this.isRevoked;
  }

  get drain(): AmqpDrain | undefined {
    return this.isRevoked ? undefined : this.connection.currentDrain;
  }

  interrupts(queue: AmqpQueue): boolean {
    return this.isDraining && this.drain?.ends(queue) !== true;
  }

  get readers(): (QueueConsumer | QueueGetter)[] {
    return [...this.consumers, ...this.getters.values()];
  }

  get capacity(): number {
    return this.limit === 0 ? UNLIMITED : Math.max(0, this.limit - this.unacked);
  }

  unacknowledged(change: number): void {
    this.unacked += change;
    if (change < 0) this.prefetchShare.resume();
  }

  get socketShare(): FairShare<QueueConsumer> {
    return this.connection.socketShare;
  }

  ended(consumer: QueueConsumer): void {
    this.consumers.delete(consumer);
    this.socketShare.remove(consumer);
    this.prefetchShare.remove(consumer);
    if (consumer.queue.name === this.replyQueue) this.replyQueue = undefined;
  }

  /** The queues from which the channel may have unacknowledged messages. */
  get sources(): AmqpQueue[] {
    return this.readers.map(({ queue }) => queue);
  }

  requeueTogether(work: () => void): void {
    AmqpQueue.requeueTogether(this.sources, work);
  }

  close(): void {
    this.flush();
    this.requeueTogether(() => {
      for (const consumer of [...this.consumers]) consumer.leave();
      for (const getter of this.getters.values()) getter.leave();
    });
    this.getters.clear();
    this.buffered(0);
    this.publishing.close();
    this.connection.channels.delete(this);
  }
}

function statusOf({ name, messageCount, consumerCount }: AmqpQueue): QueueStatus {
  return { name, messages: messageCount, consumers: consumerCount };
}
