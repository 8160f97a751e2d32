import type { MethodName } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { Dice } from '../../support/simulated-runtime.js';
import {
  deadExchangeOf,
  deadQueueOf,
  EXCHANGES,
  FIRST_CONNECTION,
  type Fields,
  queueOf,
  type Step,
  WORK_QUEUES,
} from './steps.js';

/** A string that is sent as bytes that are not valid UTF-8. */
const BINARY = 'id\udcf8\udc80';
const KEYS = ['a', 'b', 'a.b', 'b.a.b', '', BINARY, ...WORK_QUEUES];
const PATTERNS = [...KEYS.filter((key) => key !== BINARY), '#', '*', 'a.*', '#.b', '*.#.b'];
const HOUR = 3_600_000;

const invalidQueueArguments: readonly Fields[] = [
  { 'x-message-ttl': -1 },
  { 'x-message-ttl': 1.5 },
  { 'x-expires': 0 },
  { 'x-max-length': 'many' },
  { 'x-max-length-bytes': null },
  { 'x-max-priority': 256 },
  { 'x-overflow': 'drop-tail' },
  { 'x-dead-letter-exchange': 1 },
  { 'x-dead-letter-routing-key': 'a' },
  { 'x-queue-mode': 'eager' },
  { 'x-queue-version': 3 },
  { 'x-single-active-consumer': 1 },
  { 'x-delivery-limit': 3 },
  { 'x-dead-letter-strategy': 'at-least-once' },
  { 'x-max-in-memory-length': 1 },
  { 'x-quorum-initial-group-size': 1 },
  { 'x-max-age': '1h' },
  { 'x-stream-max-segment-size-bytes': 1 },
  { 'x-queue-leader-locator': 'balanced' },
];
const invalidConsumerArguments: readonly Fields[] = [
  { 'x-priority': null },
  { 'x-priority': 'high' },
  { 'x-cancel-on-ha-failover': 1 },
  { 'x-stream-offset': 'first' },
];
const invalidProperties: readonly Fields[] = [
  { expiration: 'soon' },
  { expiration: '-1' },
  { userId: 'somebody' },
  { headers: { CC: 'a' } },
  { replyTo: 'amq.rabbitmq.reply-to' },
];

/**
 * Generates a random method sequence whose outcome does not depend on RabbitMQ's scheduling. For that reason, each
 * channel consumes from only one queue, and only publishes are pipelined.
 * @param isCurrent Whether the reference is RabbitMQ 3.13, whose behaviour Trunkline follows where versions differ.
 */
export function generate(seed: number, length: number, isCurrent: boolean): Step[] {
  return new Generator(new Dice(seed), isCurrent).sequence(length);
}

class Generator {
  private readonly steps: Step[] = [];
  /** The declaration of each queue and exchange, so that most redeclarations are equivalent. */
  private readonly declarations = new Map<string, Fields>();
  private readonly consumers: (readonly [channel: number, tag: string])[] = [];
  private readonly transactional = new Set<number>();
  private messages = 0;
  private channel = 1;

  private readonly actions: readonly (readonly [weight: number, act: () => void])[] = [
    [24, () => this.burst()],
    [10, () => this.get()],
    [8, () => this.consume()],
    [20, () => this.settle()],
    [3, () => this.cancel()],
    [4, () => this.qos()],
    [5, () => this.bind()],
    [2, () => this.unbind()],
    [3, () => this.declareQueue(this.dice.pick(WORK_QUEUES))],
    [1, () => this.declareExchange(this.dice.pick(EXCHANGES))],
    [1, () => this.deleteQueue()],
    [1, () => this.deleteExchange()],
    [1, () => this.add('queue.purge', { queue: this.dice.pick(WORK_QUEUES) })],
    [2, () => this.add('basic.recover', { requeue: true })],
    [2, () => this.add('channel.close', { replyCode: 200 })],
    [4, () => this.changeMode()],
    [4, () => this.invalid()],
  ];

  constructor(
    private readonly dice: Dice,
    private readonly isCurrent: boolean,
  ) {}

  sequence(length: number): Step[] {
    const { dice, steps } = this;
    for (const queue of WORK_QUEUES) this.declareQueue(queue);
    for (const exchange of EXCHANGES) this.declareExchange(exchange);
    for (let count = 0; count < 6; count++) this.bind();
    const weighted = this.actions.flatMap(([weight, act]) => Array.from({ length: weight }, () => act));
    for (const end = steps.length + length; steps.length < end;) {
      if (dice.chance(0.4)) this.channel = dice.between(1, FIRST_CONNECTION + 1);
      dice.pick(weighted)();
      if (this.transactional.has(this.channel) && dice.chance(0.4))
        this.add(dice.chance(0.7) ? 'tx.commit' : 'tx.rollback');
    }
    return steps;
  }

  private get queue(): string {
    return queueOf(this.channel);
  }

  private add(method: MethodName, args: Fields = {}, more: Partial<Step> = {}): void {
    this.steps.push({ channel: this.channel, method, args, ...more });
    if (method === 'channel.close') this.transactional.delete(this.channel);
  }

  private maybe(probability: number, fields: Fields): Fields {
    return this.dice.chance(probability) ? fields : {};
  }

  // ---- Topology ----

  private declareQueue(queue: string): void {
    const known = this.declarations.get(queue);
    const args = known !== undefined && this.dice.chance(0.8) ? known : this.newQueue(queue);
    if (known === undefined) this.declarations.set(queue, args);
    // The queues are inspected through the first connection, so the second must not own one.
    if (args.exclusive && this.channel > FIRST_CONNECTION) this.channel = 1;
    this.add('queue.declare', args);
  }

  private newQueue(queue: string): Fields {
    const { dice } = this;
    const limit = dice.pick([{ 'x-max-length': dice.between(0, 5) }, { 'x-max-length-bytes': dice.between(0, 25) }]);
    const overflow = { 'x-overflow': dice.pick(['drop-head', 'reject-publish', 'reject-publish-dlx']) };
    const args: Record<string, unknown> = {
      ...this.maybe(0.35, { ...limit, ...this.maybe(0.6, overflow) }),
      ...this.maybe(0.25, { 'x-max-priority': dice.between(1, 3) }),
      ...this.maybe(0.15, { 'x-message-ttl': dice.pick([0, HOUR, HOUR]) }),
      ...this.maybe(0.1, { 'x-expires': HOUR }),
      ...this.maybe(0.1, { 'x-single-active-consumer': true }),
      ...this.maybe(0.1, { 'x-unknown': true }),
      ...(dice.chance(0.6) ? this.deadLettering(queue) : {}),
    };
    // The brokers report different reasons for a message that has a TTL of 0 and alone exceeds the size limit.
    if (args['x-message-ttl'] === 0 && Number(args['x-max-length-bytes']) < 8) args['x-max-length-bytes'] = 8;
    const flags = { ...this.maybe(0.1, { autoDelete: true }), ...this.maybe(0.05, { exclusive: true }) };
    return { queue, ...this.maybe(0.5, { durable: true }), ...flags, arguments: args };
  }

  private deadLettering(source: string): Fields {
    const { dice } = this;
    const [exchange, queue] = [deadExchangeOf(source), deadQueueOf(source)];
    if (!this.declarations.has(queue)) {
      this.declarations.set(queue, {});
      this.add('exchange.declare', { exchange, type: 'topic' });
      this.add('queue.declare', { queue, durable: dice.chance(0.5) });
      for (const routingKey of [dice.pick(['#', '#', 'a']), source])
        this.add('queue.bind', { queue, exchange, routingKey });
    }
    return { 'x-dead-letter-exchange': exchange, ...this.maybe(0.3, { 'x-dead-letter-routing-key': 'a' }) };
  }

  private declareExchange(exchange: string): void {
    const { dice } = this;
    const known = this.declarations.get(exchange);
    const fresh = {
      exchange,
      type: dice.pick(['direct', 'direct', 'topic', 'topic', 'fanout', 'headers']),
      ...this.maybe(0.5, { durable: true }),
      ...this.maybe(0.1, { autoDelete: true }),
      ...this.maybe(0.03, { internal: true }),
      arguments: this.maybe(0.4, { 'alternate-exchange': dice.pick(EXCHANGES) }),
    };
    if (known === undefined) this.declarations.set(exchange, fresh);
    this.add('exchange.declare', known !== undefined && dice.chance(0.7) ? known : fresh);
  }

  private headers(): Fields {
    const { dice } = this;
    return {
      ...this.maybe(0.5, { kind: dice.pick(['a', 'SUCCESS', BINARY]) }),
      ...this.maybe(0.4, { size: dice.between(1, 2) }),
    };
  }

  private bind(): void {
    const { dice } = this;
    const source = dice.pick(EXCHANGES);
    const match = this.maybe(0.7, { 'x-match': dice.pick(['all', 'any']) });
    const isHeaders = this.declarations.get(source)?.type === 'headers';
    const terms = { routingKey: dice.pick(PATTERNS), arguments: isHeaders ? { ...this.headers(), ...match } : {} };
    if (dice.chance(0.25)) this.add('exchange.bind', { source, destination: dice.pick(EXCHANGES), ...terms });
    else this.add('queue.bind', { exchange: source, queue: dice.pick(WORK_QUEUES), ...terms });
  }

  private unbind(): void {
    const bindings = this.steps.filter(
      ({ method, args }) => method.endsWith('.bind') && !String(args.exchange).startsWith('dlx'),
    );
    const { method, args } = this.dice.pick(bindings);
    this.add(method === 'queue.bind' ? 'queue.unbind' : 'exchange.unbind', args);
  }

  private deleteQueue(queue: string = this.dice.pick(WORK_QUEUES)): void {
    this.add('queue.delete', { queue, ...this.maybe(0.3, { ifEmpty: true }), ...this.maybe(0.3, { ifUnused: true }) });
    this.declareQueue(queue);
  }

  private deleteExchange(): void {
    const exchange = this.dice.pick(EXCHANGES);
    this.add('exchange.delete', { exchange, ...this.maybe(0.5, { ifUnused: true }) });
    this.declareExchange(exchange);
  }

  // ---- Messages ----

  /** Publishes several messages in one write, often followed by a method that must not overtake them. */
  private burst(): void {
    const { dice, queue } = this;
    const followers = [
      () => this.add('basic.get', { queue, noAck: true }),
      () => this.add('queue.purge', { queue }),
      () => this.deleteQueue(queue),
      () => this.unbind(),
      () => this.cancel(true),
    ];
    let follower = dice.chance(0.3) ? dice.pick(followers) : undefined;
    // RabbitMQ 3.10 looks up the queues of a transaction's messages at the commit, so nothing may change before it.
    if (!this.isCurrent && this.transactional.has(this.channel)) follower = () => this.add('tx.commit');
    // Trunkline sorts messages that arrive together by priority, whereas RabbitMQ handles them one by one.
    const priority = this.maybe(this.transactional.has(this.channel) ? 0 : 0.5, { priority: dice.between(0, 4) });
    for (let left = dice.between(1, 5); left > 0; left--) {
      this.publish({ ...this.properties(), ...priority }, left > 1 || follower !== undefined);
    }
    follower?.();
  }

  private properties(): Fields {
    const { dice } = this;
    const headers = {
      ...this.headers(),
      ...this.maybe(0.2, { CC: [dice.pick(KEYS), dice.pick([...KEYS, 7])] }),
      ...this.maybe(0.2, { BCC: [dice.pick(KEYS)] }),
    };
    return {
      ...this.maybe(0.5, { headers }),
      ...this.maybe(0.3, { deliveryMode: 2 }),
      ...this.maybe(0.1, { correlationId: BINARY, messageId: BINARY }),
      ...this.maybe(0.1, { expiration: String(HOUR) }),
      ...this.maybe(0.05, { userId: 'guest' }),
    };
  }

  private publish(properties: Fields, pipelined: boolean): void {
    const { dice } = this;
    const direct = { routingKey: dice.chance(0.6) ? this.queue : dice.pick(KEYS) };
    const route = dice.chance(0.6) ? direct : { exchange: dice.pick(EXCHANGES), routingKey: dice.pick(KEYS) };
    const body = `m${++this.messages}`.padEnd(dice.between(2, 8), '.');
    const more = { body, properties, ...(pipelined && { pipelined }) };
    this.add('basic.publish', { ...route, ...this.maybe(0.3, { mandatory: true }) }, more);
  }

  private get(): void {
    const isDead = this.declarations.has(deadQueueOf(this.queue)) && this.dice.chance(0.2);
    if (isDead) this.add('basic.get', { queue: deadQueueOf(this.queue), noAck: true });
    else this.add('basic.get', { queue: this.queue, ...this.maybe(0.2, { noAck: true }) });
  }

  private consume(): void {
    const { dice, consumers } = this;
    const consumerTag = `c${consumers.length + 1}`;
    consumers.push([this.channel, consumerTag]);
    if (dice.chance(0.5)) this.add('basic.qos', { prefetchCount: dice.between(1, 3) });
    // Distinct priorities determine which consumer gets a message. The turn order of equal consumers is not defined.
    const priority = { 'x-priority': dice.between(-1, 1) * 100 + consumers.length };
    const flags = { ...this.maybe(0.15, { noAck: true }), ...this.maybe(0.05, { exclusive: true }) };
    this.add('basic.consume', { queue: this.queue, consumerTag, ...flags, arguments: priority });
  }

  private cancel(sameChannel = false): void {
    // After the single active consumer is cancelled, RabbitMQ leaves the backlog until the queue's next event.
    const isSingle = (queue: string) =>
      this.steps.some(({ args }) => args.queue === queue && JSON.stringify(args).includes('single-active'));
    const consumers = this.consumers.filter(([channel]) => !isSingle(queueOf(channel)));
    const [channel, consumerTag] = this.dice.pick([...consumers, [this.channel, 'unknown'] as const]);
    if (!sameChannel) this.channel = channel;
    this.add('basic.cancel', { consumerTag });
  }

  private qos(): void {
    this.add('basic.qos', { prefetchCount: this.dice.between(0, 3), ...this.maybe(0.4, { global: true }) });
  }

  private settle(): void {
    const { dice } = this;
    const method = dice.pick(['basic.ack', 'basic.nack', 'basic.reject'] as const);
    const multiple = method === 'basic.reject' ? {} : this.maybe(0.3, { multiple: true });
    const requeue = method === 'basic.ack' ? {} : this.maybe(0.5, { requeue: true });
    this.add(method, { ...multiple, ...requeue }, { pick: dice.between(0, 5) });
  }

  private changeMode(): void {
    if (this.dice.chance(0.7)) this.add('confirm.select');
    else {
      this.add('tx.select');
      this.transactional.add(this.channel);
    }
  }

  /** Sends a method that closes the channel, or that is valid in an unusual way. */
  private invalid(): void {
    const { dice, queue } = this;
    const actions = [
      () => this.add('queue.declare', { queue: 'invalid', arguments: dice.pick(invalidQueueArguments) }),
      () => this.add('queue.declare', { queue: 'invalid', arguments: dice.pick(invalidQueueArguments) }),
      () => this.add('queue.declare', { queue: dice.pick(['amq.mine', 'amq.rabbitmq.reply-to']) }),
      () => this.add('queue.declare', { queue: dice.pick(['missing', queue]), passive: true }),
      () => this.add('basic.consume', { queue, consumerTag: 'c0', arguments: dice.pick(invalidConsumerArguments) }),
      () => this.publish(dice.pick(invalidProperties), false),
      () => this.add('basic.publish', { exchange: 'missing' }, { body: 'lost' }),
      () => this.add('basic.ack', { deliveryTag: 9999, ...this.maybe(0.5, { multiple: true }) }),
      () => this.add('basic.nack', { deliveryTag: 0, multiple: true, requeue: true }),
      () => this.add('queue.bind', { queue, exchange: dice.pick(['', 'missing']) }),
      () => this.add('queue.bind', { queue, exchange: 'amq.headers', arguments: { 'x-match': 'most' } }),
      () => this.add('exchange.delete', { exchange: dice.pick(['', 'amq.direct', 'missing']) }),
      () =>
        this.add('exchange.declare', { exchange: 'invalid', type: 'direct', arguments: { 'alternate-exchange': 1 } }),
      () => this.add(dice.pick(['basic.get', 'queue.purge', 'queue.delete'] as const), { queue: 'missing' }),
      () => this.add('tx.commit'),
    ];
    if (this.isCurrent) actions.push(() => this.add('exchange.declare', { exchange: 'invalid', type: 'unknown' }));
    dice.pick(actions)();
  }
}
