import type { Method, MethodArguments } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import { MethodReader } from './methods.js';
import { DEAD, queuesFor } from './scenario.js';
import type { TcpTap } from './tcp.js';

/** The expected state of one message in one queue. */
interface TrackedMessage {
  readonly id: string;
  /** Channel that published the message. Messages from one channel must stay in order. */
  readonly publisher: string;
  readonly order: number;
  /** Incarnation of the broker that accepted the message. */
  life: number;
  confirmed: boolean;
  /** True once the message has been delivered to a consumer. */
  sent: boolean;
  /** True if a `basic.get` whose reply was lost may have received the message. */
  taken: boolean;
  acked: boolean;
  rejected: boolean;
  /**
   * `unsure`: the message may or may not be in the queue. `waiting`: the message has certainly been ready since broker
   * step `since`. `done`: the message was acknowledged or rejected at time `at`, in milliseconds.
   */
  place: 'unsure' | 'waiting' | 'inFlight' | 'done';
  since: number;
  at: number;
}

/** A delivery, together with the state of the message before that delivery. */
interface Delivered {
  readonly queue: string;
  readonly kept: TrackedMessage;
  readonly redelivered: boolean;
  readonly wasSent: boolean;
  readonly wasInFlight: boolean;
}

interface Consumer {
  readonly queue: string;
  readonly noAck: boolean;
  /** Prefetch limit, or 0 for no limit. */
  readonly prefetch: number;
  inFlight: number;
}

interface Unacked {
  readonly queue: string;
  readonly kept: TrackedMessage;
  readonly consumer: Consumer;
}

/** The state of one channel, derived from the methods that both sides have sent. */
class ChannelLedger {
  readonly consumers = new Map<string, Consumer>();
  readonly unacked = new Map<number, Unacked>();
  readonly published: string[] = [];
  readonly reported = new Set<number>();
  readonly gets: Consumer[] = [];
  tag = 0;
  prefetch = 0;
  /** Number of methods that await the broker's reply, starting with `channel.open`. */
  unanswered = 1;
  /** Number of pending `basic.recover` and close requests. Messages delivered before the reply are requeued too. */
  returns = 0;

  constructor(readonly publisher: string) {}
}

const UNANSWERED: readonly string[] = ['basic.publish', 'basic.ack', 'basic.nack', 'basic.reject'];
/** Maximum delay before the broker stores an acknowledgement, excluding flush time, in milliseconds. */
const ACKS_WAIT = 60;
/** Maximum delay before the messages of a closed connection are requeued, in milliseconds. */
const CLOSING = 500;

/** Observes the broker's sockets and tracks the expected state of every message. */
export class AmqpLedger {
  delivered = 0;
  redelivered = 0;
  confirmed = 0;
  deadLettered = 0;
  private readonly queues = new Map<string, Map<string, TrackedMessage>>();
  private readonly connections = new Set<ConnectionLedger>();
  private life = 0;
  private opened = 0;
  private step = 1;
  /** Deliveries made in the current broker step. */
  private fresh: Delivered[] = [];
  private returning: { readonly kept: TrackedMessage; readonly due: number }[] = [];

  constructor(
    readonly world: SimulatedRuntime,
    /** Maximum duration of a flush, in milliseconds. */
    private readonly flush: number,
    /** Whether acknowledgements and requeues can wait indefinitely, behind a method that waits for blocked publishes. */
    private readonly mayStall = false,
  ) {}

  check(holds: boolean, checker: string, what: () => string): void {
    if (!holds) this.world.fail(new Violation(checker, 'AMQP', what()));
  }

  queue(name: string): Map<string, TrackedMessage> {
    let queue = this.queues.get(name);
    if (queue === undefined) {
      queue = new Map();
      this.queues.set(name, queue);
    }
    return queue;
  }

  connected(name: string): TcpTap {
    const connection = new ConnectionLedger(`${name}.${++this.opened}`, this);
    this.connections.add(connection);
    return connection;
  }

  /** Number of unconfirmed publishes on open connections. */
  get unconfirmed(): number {
    let count = 0;
    for (const { channels } of this.connections) {
      for (const { published, reported: told } of channels.values()) count += published.length - told.size;
    }
    return count;
  }

  publish(channel: ChannelLedger, key: string, id: string): void {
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
      // A confirm can follow the delivery. A closing channel then still holds the message, which is not ready yet.
      const isReturning = this.returning.some((each) => each.kept === kept);
      if (kept.place === 'unsure' && !isReturning) this.waits(kept);
    }
  }

  private waits(kept: TrackedMessage): void {
    kept.place = 'waiting';
    kept.since = this.step;
  }

  deliver(channel: ChannelLedger, consumer: Consumer, id: string, redelivered: boolean): void {
    const { queue, noAck, prefetch } = consumer;
    const kept = this.queue(queue).get(id);
    this.delivered++;
    if (redelivered) this.redelivered++;
    const tag = ++channel.tag;
    if (kept === undefined) {
      this.check(false, 'own messages', () => `${queue} delivered ${id}, which was never routed to that queue`);
      return;
    }
    const name = () => `${queue} ${id} (of ${kept.publisher})`;
    // A requeued message can be redelivered within the same step, and the broker writes to sockets in any order.
    const twin = this.fresh.find((other) => other.kept === kept);
    const isOnce = twin === undefined;
    const precedesTwin = twin?.redelivered === true && channel.returns > 0;
    this.check(
      kept.place !== 'done' || precedesTwin || this.mayStall,
      'acks',
      () => `${name()} was settled at ${kept.at} and is redelivered`,
    );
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

  private settle(kept: TrackedMessage, how: 'acked' | 'rejected'): void {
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

  /**
   * Marks a message as requeued, either immediately or (with `soon`) after the broker has finished closing the channel.
   */
  requeue({ kept, queue }: Unacked, soon: boolean): void {
    this.world.trace(`${queue} ${kept.id} goes back${soon ? ' soon' : ''}`);
    if (!soon) {
      this.waits(kept);
      return;
    }
    kept.place = 'unsure';
    // The deadline of an earlier requeue must not apply to this one.
    this.returning = this.returning.filter((each) => each.kept !== kept);
    this.returning.push({ kept, due: this.world.now + CLOSING });
  }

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
    this.check(!wasInFlight, 'one at a time', () => `${name()} is already in flight to another consumer`);
    this.check(redelivered || !wasSent, 'marks', () => `${name()} is redelivered without the redelivered flag`);
    // After a restart, the broker cannot know which messages were delivered.
    const mayBeMarked = wasSent || kept.taken || kept.life !== this.life;
    this.check(!redelivered || mayBeMarked, 'marks', () => `${name()} has the redelivered flag on its first delivery`);
  }

  /** Checks that no earlier message from the same channel was ready when a message was delivered. */
  private checkOrder(queue: string, { publisher, order, id }: TrackedMessage): void {
    for (const other of this.queue(queue).values()) {
      const passed = other.place === 'waiting' && other.since < this.step && !(this.mayStall && other.sent);
      this.check(!passed || other.publisher !== publisher || other.order > order, 'order', () => {
        return `${queue} delivered ${id} before the earlier message ${other.id}`;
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

  /** Records that a channel closed before its `basic.get` was answered. */
  lostGet(queue: string): void {
    for (const kept of this.queue(queue).values()) kept.taken = true;
  }

  gone(connection: ConnectionLedger): void {
    this.connections.delete(connection);
  }

  /** Checks that every confirmed message was acknowledged, in the dead letter queue if the message was rejected. */
  drained(): void {
    for (const [name, queue] of this.queues) {
      if (name === DEAD) continue;
      for (const { id, confirmed, acked, sent, rejected } of queue.values()) {
        const dead = this.queue(DEAD).get(deadId(name, id));
        const isDone = acked || dead?.acked || dead?.rejected;
        const what = rejected ? 'rejected but not dead-lettered' : sent ? 'sent and lost' : 'never sent';
        this.check(!confirmed || isDone === true, 'never lost', () => `${name}: ${id} was ${what}`);
      }
    }
  }
}

/** Returns the ID of a dead letter. The routing key of a dead letter names its source queue. */
export const deadId = (queue: string, id: string): string => `${queue}/${id}`;

/** Tracks one connection from the bytes that the broker reads and writes. */
class ConnectionLedger implements TcpTap {
  readonly channels = new Map<number, ChannelLedger>();
  private readonly client = new MethodReader(true, (channel, method, body) =>
    this.onClientMethod(channel, method, body),
  );
  private readonly broker = new MethodReader(false, (channel, method, body) =>
    this.onBrokerMethod(channel, method, body),
  );
  private opened = 0;

  constructor(
    private readonly name: string,
    private readonly book: AmqpLedger,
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

  private giveBack(channel: ChannelLedger): void {
    for (const unacked of channel.unacked.values()) {
      unacked.consumer.inFlight--;
      this.book.requeue(unacked, true);
    }
    channel.unacked.clear();
    for (const { queue } of channel.gets) this.book.lostGet(queue);
    channel.returns++;
  }

  private onClientMethod(number: number, method: Method, body: string): void {
    if (method.name === 'channel.open') {
      this.channels.set(number, new ChannelLedger(`${this.name}.${number}.${++this.opened}`));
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
          // The broker defers the requeue while an earlier method on the channel is unanswered.
          if (requeue) this.book.requeue(unacked, channel.unanswered > 0);
          else this.book.reject(unacked);
        });
      }
    }
  }

  private settle(
    channel: ChannelLedger,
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

  private onBrokerMethod(number: number, method: Method, body: string): void {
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
        this.book.check(false, 'no errors', () => `${channel.publisher} received the error ${method.args.replyText}`);
        break;
      case 'basic.nack':
        this.book.check(false, 'confirms', () => `${channel.publisher}: ${method.args.deliveryTag} was refused`);
    }
  }

  private confirmed({ published, reported: told, publisher }: ChannelLedger, tag: number, multiple: boolean): void {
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
