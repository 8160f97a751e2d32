import type { Method, MethodArguments } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { MethodReader } from './methods.js';
import { DEAD, queuesFor } from './scenario.js';
import type { TcpTap } from './tcp.js';

/** What is known of one message in one queue. */
interface Kept {
  readonly id: string;
  /** Messages of one channel keep their order. */
  readonly publisher: string;
  readonly order: number;
  /** Which process of the broker took it. */
  life: number;
  confirmed: boolean;
  /** It was sent to a consumer. */
  sent: boolean;
  /** A `basic.get` that nobody heard the answer to may have had it. */
  taken: boolean;
  acked: boolean;
  rejected: boolean;
  /**
   * `unsure`: it may be there or not. `waiting`: it is ready for certain since `since`, a step of the broker. `done`: acknowledged or
   * rejected at `at`, ms.
   */
  place: 'unsure' | 'waiting' | 'inFlight' | 'done';
  since: number;
  at: number;
}

/** A delivery, and how things stood before it. */
interface Delivered {
  readonly queue: string;
  readonly kept: Kept;
  readonly redelivered: boolean;
  readonly wasSent: boolean;
  readonly wasInFlight: boolean;
}

interface Consumer {
  readonly queue: string;
  readonly noAck: boolean;
  /** 0: no limit. */
  readonly prefetch: number;
  inFlight: number;
}

interface Unacked {
  readonly queue: string;
  readonly kept: Kept;
  readonly consumer: Consumer;
}

/** What both ends have said on one channel. */
class ChannelBook {
  readonly consumers = new Map<string, Consumer>();
  readonly unacked = new Map<number, Unacked>();
  readonly published: string[] = [];
  readonly told = new Set<number>();
  readonly gets: Consumer[] = [];
  tag = 0;
  prefetch = 0;
  /** Methods that the broker has to answer, `channel.open` first. */
  unanswered = 1;
  /** How often it has said `recover`, or that it closes: up to the answer what is delivered goes back, too. */
  returns = 0;

  constructor(readonly publisher: string) {}
}

const UNANSWERED: readonly string[] = ['basic.publish', 'basic.ack', 'basic.nack', 'basic.reject'];
/** An acknowledgement is stored so long after it came at the latest, ms, beside the time of flushes. */
const ACKS_WAIT = 60;
/** What a channel gives back when its connection ends is there so long after at the latest, ms. */
const CLOSING = 500;

/** Reads along at the broker's sockets, and knows of every message where it has to be. */
export class AmqpBook {
  delivered = 0;
  redelivered = 0;
  confirmed = 0;
  deadLettered = 0;
  private readonly queues = new Map<string, Map<string, Kept>>();
  private readonly connections = new Set<ConnectionBook>();
  private life = 0;
  private opened = 0;
  private step = 1;
  /** Delivered in this step. */
  private fresh: Delivered[] = [];
  private returning: { readonly kept: Kept; readonly due: number }[] = [];

  constructor(
    readonly world: SimulatedRuntime,
    /** The longest time of a flush, ms. */
    private readonly flush: number,
  ) {}

  check(holds: boolean, checker: string, what: () => string): void {
    if (!holds) this.world.fail(new Violation(checker, 'AMQP', what()));
  }

  queue(name: string): Map<string, Kept> {
    let queue = this.queues.get(name);
    if (queue === undefined) {
      queue = new Map();
      this.queues.set(name, queue);
    }
    return queue;
  }

  connected(name: string): TcpTap {
    const connection = new ConnectionBook(`${name}.${++this.opened}`, this);
    this.connections.add(connection);
    return connection;
  }

  /** Publishes of connections that are there and were not confirmed. */
  get unconfirmed(): number {
    let count = 0;
    for (const { channels } of this.connections) {
      for (const { published, told } of channels.values()) count += published.length - told.size;
    }
    return count;
  }

  // ---- what happens to a message ----

  publish(channel: ChannelBook, key: string, id: string): void {
    const order = channel.published.push(id);
    for (const queue of queuesFor(key)) this.add(queue, id, channel.publisher, order);
  }

  private add(queue: string, id: string, publisher: string, order: number): void {
    const known = this.queue(queue).get(id);
    if (known !== undefined) return;
    const flags = { confirmed: false, sent: false, taken: false, acked: false, rejected: false };
    const { life } = this;
    this.queue(queue).set(id, { id, publisher, order, life, ...flags, place: 'unsure', since: 0, at: 0 });
  }

  confirm(id: string): void {
    this.confirmed++;
    for (const queue of this.queues.values()) {
      const kept = queue.get(id);
      if (kept === undefined) continue;
      kept.confirmed = true;
      if (kept.place === 'unsure') this.waits(kept);
    }
  }

  private waits(kept: Kept): void {
    kept.place = 'waiting';
    kept.since = this.step;
  }

  deliver(channel: ChannelBook, consumer: Consumer, id: string, redelivered: boolean): void {
    const { queue, noAck, prefetch } = consumer;
    const kept = this.queue(queue).get(id);
    this.delivered++;
    if (redelivered) this.redelivered++;
    const tag = ++channel.tag;
    if (kept === undefined) {
      this.check(false, 'own messages', () => `${queue} delivers ${id}, which nobody brought there`);
      return;
    }
    const name = () => `${queue} ${id} (of ${kept.publisher})`;
    this.check(kept.place !== 'done', 'acks', () => `${name()} was settled at ${kept.at} and comes again`);
    // what one client gave back goes to another one in the same step, and their sockets are written in any order
    const isOnce = !this.fresh.some((other) => other.kept === kept);
    this.fresh.push({ queue, kept, redelivered, wasSent: kept.sent, wasInFlight: kept.place === 'inFlight' });
    this.world.trace(`broker sends ${channel.publisher} ${tag}: ${queue} ${id}${redelivered ? ' again' : ''}`);
    kept.sent = true;
    if (noAck) {
      this.settle(kept, 'acked');
      return;
    }
    if (channel.returns > 0) {
      if (isOnce) this.requeue({ queue, kept, consumer }, true);
      return;
    }
    kept.place = 'inFlight';
    channel.unacked.set(tag, { queue, kept, consumer });
    consumer.inFlight++;
    this.check(prefetch === 0 || consumer.inFlight <= prefetch, 'prefetch', () => {
      return `${consumer.inFlight} messages of ${queue} in flight, the prefetch is ${prefetch}`;
    });
  }

  private settle(kept: Kept, how: 'acked' | 'rejected'): void {
    kept[how] = true;
    kept.place = 'done';
    kept.at = this.world.now;
  }

  ack({ kept }: Unacked): void {
    this.settle(kept, 'acked');
  }

  reject({ kept, queue }: Unacked): void {
    this.settle(kept, 'rejected');
    if (queue === DEAD) return;
    this.deadLettered++;
    this.add(DEAD, deadId(queue, kept.id), `${queue} ${kept.id}`, 0);
  }

  /** It goes back to its place, at once or when the connection is done with. */
  requeue({ kept, queue }: Unacked, soon: boolean): void {
    this.world.trace(`${queue} ${kept.id} goes back${soon ? ' soon' : ''}`);
    if (!soon) {
      this.waits(kept);
      return;
    }
    kept.place = 'unsure';
    this.returning.push({ kept, due: this.world.now + CLOSING });
  }

  // ---- the broker ----

  brokerStep(): void {
    for (const delivered of this.fresh) {
      this.checkMarks(delivered);
      this.checkOrder(delivered.queue, delivered.kept);
    }
    this.fresh = [];
    this.step++;
    while (this.returning.length > 0 && this.returning[0]!.due <= this.world.now) {
      const { kept } = this.returning.shift()!;
      if (kept.place === 'unsure') this.waits(kept);
    }
  }

  private checkMarks({ queue, kept, redelivered, wasSent, wasInFlight }: Delivered): void {
    if (this.fresh.filter((other) => other.kept === kept).length > 1) return;
    const name = () => `${queue} ${kept.id} (of ${kept.publisher})`;
    this.check(!wasInFlight, 'one at a time', () => `${name()} is in flight to somebody else`);
    this.check(redelivered || !wasSent, 'marks', () => `${name()} comes again and is not marked`);
    // after a restart nobody knows who got what
    const mayBeMarked = wasSent || kept.taken || kept.life !== this.life;
    this.check(!redelivered || mayBeMarked, 'marks', () => `${name()} comes first and is marked`);
  }

  /** Nothing that the same channel had published before waited when it was delivered. */
  private checkOrder(queue: string, { publisher, order, id }: Kept): void {
    for (const other of this.queue(queue).values()) {
      const passed = other.place === 'waiting' && other.since < this.step;
      this.check(!passed || other.publisher !== publisher || other.order > order, 'order', () => {
        return `${queue} delivers ${id} while ${other.id} waits before it`;
      });
    }
  }

  brokerDied(): void {
    this.life++;
    this.connections.clear();
    this.fresh = [];
    this.returning = [];
    const sure = this.world.now - ACKS_WAIT - 5 * this.flush;
    for (const queue of this.queues.values()) {
      for (const kept of queue.values()) if (kept.place !== 'done' || kept.at > sure) kept.place = 'unsure';
    }
  }

  /** A `basic.get` was not answered before its channel ended. */
  lostGet(queue: string): void {
    for (const kept of this.queue(queue).values()) kept.taken = true;
  }

  gone(connection: ConnectionBook): void {
    this.connections.delete(connection);
  }

  // ---- in the end ----

  /** Everything that was confirmed was acknowledged, as a dead letter if it was rejected. */
  drained(): void {
    for (const [name, queue] of this.queues) {
      if (name === DEAD) continue;
      for (const { id, confirmed, acked, sent, rejected } of queue.values()) {
        const dead = this.queue(DEAD).get(deadId(name, id));
        const isDone = acked || dead?.acked || dead?.rejected;
        const what = rejected ? 'rejected and is no dead letter' : sent ? 'sent and lost' : 'never sent';
        this.check(!confirmed || isDone === true, 'never lost', () => `${name}: ${id} was ${what}`);
      }
    }
  }
}

/** A dead letter says in its routing key which queue it comes from. */
export const deadId = (queue: string, id: string): string => `${queue}/${id}`;

/** One connection as the broker reads and writes it. */
class ConnectionBook implements TcpTap {
  readonly channels = new Map<number, ChannelBook>();
  private readonly client = new MethodReader(true, (channel, method, body) => this.asked(channel, method, body));
  private readonly broker = new MethodReader(false, (channel, method, body) => this.said(channel, method, body));
  private opened = 0;

  constructor(
    private readonly name: string,
    private readonly book: AmqpBook,
  ) {}

  read(bytes: Uint8Array): void {
    this.client.read(bytes);
  }

  written(bytes: Uint8Array): void {
    this.broker.read(bytes);
  }

  over(): void {
    for (const channel of this.channels.values()) this.giveBack(channel);
    this.channels.clear();
    this.book.gone(this);
  }

  private giveBack(channel: ChannelBook): void {
    for (const unacked of channel.unacked.values()) {
      unacked.consumer.inFlight--;
      this.book.requeue(unacked, true);
    }
    channel.unacked.clear();
    for (const { queue } of channel.gets) this.book.lostGet(queue);
    channel.returns++;
  }

  private asked(number: number, method: Method, body: string): void {
    if (method.name === 'channel.open') {
      this.channels.set(number, new ChannelBook(`${this.name}.${number}.${++this.opened}`));
      return;
    }
    const channel = this.channels.get(number);
    if (method.name === 'connection.close') for (const each of this.channels.values()) this.giveBack(each);
    if (channel === undefined) return;
    if (!UNANSWERED.includes(method.name)) channel.unanswered++;
    switch (method.name) {
      case 'basic.publish':
        this.book.publish(channel, method.args.routingKey, body);
        break;
      case 'channel.close':
      case 'basic.recover':
        this.giveBack(channel);
        break;
      case 'basic.qos':
        channel.prefetch = method.args.prefetchCount;
        break;
      case 'basic.consume': {
        const { queue, consumerTag, noAck } = method.args;
        channel.consumers.set(consumerTag, { queue, noAck, prefetch: channel.prefetch, inFlight: 0 });
        break;
      }
      case 'basic.get':
        channel.gets.push({ queue: method.args.queue, noAck: method.args.noAck, prefetch: 0, inFlight: 0 });
        break;
      case 'basic.ack':
        this.settle(channel, method.args, (unacked) => this.book.ack(unacked));
        break;
      case 'basic.nack':
      case 'basic.reject': {
        const multiple = method.name === 'basic.nack' && method.args.multiple;
        const { deliveryTag, requeue } = method.args;
        this.settle(channel, { deliveryTag, multiple }, (unacked) => {
          // behind a method that the broker has yet to answer it waits
          if (requeue) this.book.requeue(unacked, channel.unanswered > 0);
          else this.book.reject(unacked);
        });
      }
    }
  }

  private settle(
    channel: ChannelBook,
    { deliveryTag, multiple }: MethodArguments<'basic.ack'>,
    each: (unacked: Unacked) => void,
  ): void {
    for (const [tag, unacked] of channel.unacked) {
      if (multiple ? tag > Number(deliveryTag) : tag !== Number(deliveryTag)) continue;
      channel.unacked.delete(tag);
      unacked.consumer.inFlight--;
      this.book.world.trace(`${channel.publisher} settles ${tag}: ${unacked.queue} ${unacked.kept.id}`);
      each(unacked);
    }
  }

  private said(number: number, method: Method, body: string): void {
    const channel = this.channels.get(number);
    if (channel === undefined) return;
    if (/-ok$|-empty$/.test(method.name)) channel.unanswered--;
    switch (method.name) {
      case 'basic.deliver': {
        const { consumerTag, redelivered, routingKey } = method.args;
        const consumer = channel.consumers.get(consumerTag)!;
        this.book.deliver(channel, consumer, idIn(consumer.queue, routingKey, body), redelivered);
        break;
      }
      case 'basic.recover-ok':
        channel.returns--;
        break;
      case 'channel.close-ok':
        this.channels.delete(number);
        break;
      case 'basic.get-empty':
        channel.gets.shift();
        break;
      case 'basic.get-ok': {
        const consumer = channel.gets.shift()!;
        const { redelivered, routingKey } = method.args;
        this.book.deliver(channel, consumer, idIn(consumer.queue, routingKey, body), redelivered);
        break;
      }
      case 'basic.ack':
        this.confirmed(channel, Number(method.args.deliveryTag), method.args.multiple);
        break;
      case 'channel.close':
        this.book.check(false, 'no errors', () => `${channel.publisher} hears ${method.args.replyText}`);
        break;
      case 'basic.nack':
        this.book.check(false, 'confirms', () => `${channel.publisher}: ${method.args.deliveryTag} was refused`);
    }
  }

  private confirmed({ published, told, publisher }: ChannelBook, tag: number, multiple: boolean): void {
    const isNew = tag <= published.length && !told.has(tag);
    this.book.check(isNew, 'confirms', () => `${publisher}: ${tag} of ${published.length} is confirmed again`);
    for (let number = multiple ? 1 : tag; number <= tag; number++) {
      if (told.has(number)) continue;
      told.add(number);
      this.book.confirm(published[number - 1]!);
    }
  }
}

const idIn = (queue: string, routingKey: string, body: string): string =>
  queue === DEAD ? deadId(routingKey, body) : body;
