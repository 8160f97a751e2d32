import type { Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { EMPTY_TABLE, type FieldTable } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { HEADER, method, publish } from '../../support/amqp-frames.js';
import { SimProcess, type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { MethodReader } from './methods.js';
import { DEAD, DEAD_LETTER_EXCHANGE, EVERYTHING, KEYS, ORDERS, PATTERNS, QUEUES, WORK } from './scenario.js';
import type { SimTcp } from './tcp.js';

/** The parts of the simulation that an AMQP client uses. */
export interface AmqpClientWorld {
  readonly world: SimulatedRuntime;
  /** True after the fault phase, when clients stop publishing and acknowledge every message. */
  readonly calm: boolean;
  nextId(): string;
  /** Opens a connection to the broker. Returns undefined if the broker is down. */
  connect(process: SimProcess): SimTcp | undefined;
}

const CHANNELS = [1, 2];
/** Delay between connection attempts, in milliseconds. */
const RETRY = 150;
const durable = { durable: true, autoDelete: false, noWait: false };

/** The client's state of one channel. */
class SimChannel {
  /** Delivery tags that are not settled yet. */
  readonly unacked = new Set<number>();
  readonly consumers = new Map<string, string>();
  /** Number of pending `basic.recover` requests. Messages delivered before the reply are already requeued. */
  recovering = 0;
  closing = false;
}

/** A simulated AMQP client that publishes and consumes randomly over one connection, across all its restarts. */
export class SimAmqpClient {
  process: SimProcess | undefined;
  private tcp: SimTcp | undefined;
  private channels = new Map<number, SimChannel>();
  private tags = 0;
  /** True once the client has started to close its connection for good. */
  private left = false;

  constructor(
    readonly name: string,
    private readonly sim: AmqpClientWorld,
  ) {}

  /** Whether all channels are open. */
  get ready(): boolean {
    return this.channels.size === CHANNELS.length && [...this.channels.values()].every(({ closing }) => !closing);
  }

  start(): void {
    if (this.process?.alive) return;
    const { world } = this.sim;
    world.trace(`start ${this.name}`);
    this.process = new SimProcess(world, this.name, {});
    this.process.onDeath = () => this.tcp?.end();
    this.connect();
    this.act();
  }

  crash(): void {
    this.sim.world.trace(`crash ${this.name}`);
    this.process?.kill();
    this.forget();
  }

  /** Breaks the connection. */
  break(): void {
    this.tcp?.end();
  }

  private forget(): void {
    this.tcp = undefined;
    this.channels = new Map();
  }

  private connect(): void {
    const { sim, process } = this;
    if (this.left) return;
    const tcp = sim.connect(process!);
    const again = () => sim.world.later(RETRY, () => this.connect(), process);
    if (tcp === undefined) {
      again();
      return;
    }
    this.tcp = tcp;
    const reader = new MethodReader(false, (channel, said, body) => this.onMethod(channel, said, body));
    tcp.onData = (bytes) => {
      if (this.tcp === tcp) reader.read(bytes);
    };
    tcp.onClose = () => {
      if (this.tcp !== tcp) return;
      sim.world.trace(`${this.name} lost its connection`);
      this.forget();
      again();
    };
    tcp.send(HEADER);
  }

  private send(...frames: readonly Uint8Array[]): void {
    this.tcp?.send(Buffer.concat(frames));
  }

  private onMethod(number: number, said: Method, body: string): void {
    const channel = this.channels.get(number);
    switch (said.name) {
      case 'connection.start': {
        const login = { mechanism: 'PLAIN', response: '\0guest\0guest', locale: 'en_US' };
        this.send(method(0, 'connection.start-ok', { clientProperties: EMPTY_TABLE, ...login }));
        break;
      }
      case 'connection.tune': {
        const tune = { channelMax: 2047, frameMax: 4096, heartbeat: 0 };
        this.send(method(0, 'connection.tune-ok', tune), method(0, 'connection.open', { virtualHost: '/' }));
        break;
      }
      case 'connection.open-ok':
        for (const each of CHANNELS) this.open(each);
        break;
      case 'channel.close-ok':
        this.open(number);
        break;
      case 'basic.recover-ok':
        channel!.recovering--;
        break;
      case 'basic.deliver':
      case 'basic.get-ok':
        this.got(
          number,
          Number(said.args.deliveryTag),
          said.name === 'basic.deliver' ? said.args.consumerTag : '',
          body,
        );
        break;
      case 'channel.close':
      case 'connection.close':
        this.sim.world.fail(
          new Violation('no errors', 'AMQP', `${this.name} received the error ${said.args.replyText}`),
        );
    }
  }

  /** Opens a channel and declares all exchanges, queues and bindings, without waiting for the replies. */
  private open(number: number): void {
    this.channels.set(number, new SimChannel());
    const exchange = (name: string, type: string) =>
      method(number, 'exchange.declare', {
        exchange: name,
        type,
        passive: false,
        internal: false,
        ...durable,
        arguments: EMPTY_TABLE,
      });
    const queue = (name: string, args: FieldTable) =>
      method(number, 'queue.declare', { queue: name, passive: false, exclusive: false, ...durable, arguments: args });
    const bind = (name: string, from: string, routingKey: string) =>
      method(number, 'queue.bind', { queue: name, exchange: from, routingKey, noWait: false, arguments: EMPTY_TABLE });
    const working = ([ORDERS, EVERYTHING] as const).flatMap((name) => [
      queue(
        name,
        new Map([
          ['x-dead-letter-exchange', { type: 'S', value: DEAD_LETTER_EXCHANGE }],
          ['x-dead-letter-routing-key', { type: 'S', value: name }],
        ]),
      ),
      bind(name, WORK, PATTERNS[name]),
    ]);
    this.send(
      method(number, 'channel.open', {}),
      exchange(WORK, 'topic'),
      exchange(DEAD_LETTER_EXCHANGE, 'fanout'),
      queue(DEAD, EMPTY_TABLE),
      bind(DEAD, DEAD_LETTER_EXCHANGE, ''),
      ...working,
      method(number, 'confirm.select', { noWait: false }),
    );
    const { dice } = this.sim.world;
    for (const name of this.sim.calm ? QUEUES : dice.some(QUEUES, 0.5)) this.consume(number, name);
  }

  private got(number: number, tag: number, consumerTag: string, body: string): void {
    const channel = this.channels.get(number);
    if (channel === undefined || channel.closing || channel.recovering > 0) return;
    const { world, calm } = this.sim;
    const { dice } = world;
    world.trace(`${this.name} ${number} got ${tag} (${body})`);
    if (consumerTag.startsWith('no-ack')) return;
    channel.unacked.add(tag);
    const roll = calm ? 0 : dice.next();
    const wait = calm ? 0 : roll < 0.85 ? dice.between(0, 150) : dice.between(500, 3000);
    const how = roll < 0.6 ? 'ack' : roll < 0.7 ? 'ack all' : roll < 0.8 ? 'requeue' : roll < 0.86 ? 'reject' : 'ack';
    world.later(wait, () => this.settle(number, channel, tag, how), this.process);
  }

  private settle(
    number: number,
    channel: SimChannel,
    tag: number,
    how: 'ack' | 'ack all' | 'requeue' | 'reject',
  ): void {
    const isOpen = this.channels.get(number) === channel && !channel.closing;
    if (!isOpen || !channel.unacked.delete(tag)) return;
    const multiple = how === 'ack all';
    if (multiple) for (const each of channel.unacked) if (each < tag) channel.unacked.delete(each);
    if (how === 'ack' || multiple) this.send(method(number, 'basic.ack', { deliveryTag: tag, multiple }));
    else this.send(method(number, 'basic.nack', { deliveryTag: tag, multiple: false, requeue: how === 'requeue' }));
  }

  private act(): void {
    const { world } = this.sim;
    const act = () => {
      if (this.sim.calm) return;
      if (this.ready) this.actOn(world.dice.pick(CHANNELS));
      this.act();
    };
    world.later(world.dice.between(10, 250), act, this.process);
  }

  private actOn(number: number): void {
    const { sim } = this;
    const { dice } = sim.world;
    const channel = this.channels.get(number)!;
    const roll = dice.next();
    if (roll < 0.7) {
      const count = dice.chance(0.1) ? dice.between(10, 60) : dice.between(1, 6);
      const size = dice.chance(0.1) ? 3 : 4000;
      const frames = Array.from({ length: count }, () => publish(number, dice.pick(KEYS), sim.nextId(), size, WORK));
      this.send(...frames);
    } else if (roll < 0.78) this.send(method(number, 'basic.get', { queue: dice.pick(QUEUES), noAck: false }));
    else if (roll < 0.86) this.consume(number, dice.pick(QUEUES));
    else if (roll < 0.92) this.cancel(number, channel);
    else if (roll < 0.96) {
      channel.recovering++;
      channel.unacked.clear();
      this.send(method(number, 'basic.recover', { requeue: true }));
    } else {
      channel.closing = true;
      this.send(method(number, 'channel.close', { replyCode: 200, replyText: 'bye', classId: 0, methodId: 0 }));
    }
  }

  /** Starts a consumer, unless the channel already consumes from the queue. */
  consume(number: number, queue: string): void {
    const channel = this.channels.get(number);
    if (channel === undefined || channel.closing || channel.consumers.has(queue)) return;
    const { dice } = this.sim.world;
    const noAck = !this.sim.calm && dice.chance(0.05);
    const consumerTag = `${noAck ? 'no-ack' : 'tag'} ${++this.tags}`;
    channel.consumers.set(queue, consumerTag);
    const prefetchCount = dice.pick([0, 1, 3, 20]);
    this.send(
      method(number, 'basic.qos', { prefetchSize: 0, prefetchCount, global: false }),
      method(number, 'basic.consume', {
        queue,
        consumerTag,
        noLocal: false,
        noAck,
        exclusive: false,
        noWait: false,
        arguments: EMPTY_TABLE,
      }),
    );
  }

  private cancel(number: number, { consumers }: SimChannel): void {
    const [first] = consumers;
    if (first === undefined) return;
    const [queue, consumerTag] = first;
    consumers.delete(queue);
    this.send(method(number, 'basic.cancel', { consumerTag, noWait: false }));
  }

  /** Consumes from every queue, so that all queues drain at the end of a run. */
  consumeAll(): void {
    for (const queue of QUEUES) this.consume(CHANNELS[0]!, queue);
  }

  leave(): void {
    this.left = true;
    this.send(method(0, 'connection.close', { replyCode: 200, replyText: 'bye', classId: 0, methodId: 0 }));
  }
}
