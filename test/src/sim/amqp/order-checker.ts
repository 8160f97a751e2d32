import type { Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { EMPTY_TABLE, type FieldValue } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { method, publish } from '../../support/amqp-frames.js';
import { Violation } from '../../support/simulated-runtime.js';
import { CHANNEL, type Probe, type ProbeChannel, queueFrames } from './probe.js';
import { type QueueBounds, QueueModel } from './queue-model.js';

const EXCHANGE = 'amq.direct';
const BURSTS = 8;

/**
 * Checks that a channel's methods take effect in order. Sends bursts of random methods to its own queue without waiting
 * for replies or confirms, and compares everything it receives with `QueueModel`.
 */
export class OrderChecker implements Probe {
  done = false;
  delivered = 0;
  private readonly bounds: QueueBounds;
  private readonly model: QueueModel;
  private readonly frames: ReturnType<typeof queueFrames>;
  private bursts = 0;
  private received = 0;
  private readonly confirmed = new Set<number>();
  /** The methods sent so far, for the error message. */
  private readonly sent: string[] = [];

  constructor(
    private readonly queue: string,
    private readonly channel: ProbeChannel,
  ) {
    const { dice } = channel;
    this.bounds = {
      maxLength: dice.chance(0.5) ? dice.between(0, 4) : undefined,
      maxBytes: dice.chance(0.3) ? dice.between(8, 40) : undefined,
      rejects: dice.chance(0.5),
      expiresAtOnce: dice.chance(0.15),
    };
    this.model = new QueueModel(this.bounds);
    this.frames = queueFrames(queue);
  }

  start(): void {
    const { bounds, model, channel } = this;
    const args = new Map<string, FieldValue>();
    if (bounds.maxLength !== undefined) args.set('x-max-length', { type: 'I', value: bounds.maxLength });
    if (bounds.maxBytes !== undefined) args.set('x-max-length-bytes', { type: 'I', value: bounds.maxBytes });
    if (bounds.rejects) args.set('x-overflow', { type: 'S', value: 'reject-publish' });
    if (bounds.expiresAtOnce) args.set('x-message-ttl', { type: 'I', value: 0 });
    model.events.push('confirm.select-ok');
    model.count();
    channel.send(
      method(CHANNEL, 'confirm.select', { noWait: false }),
      this.frames.declare(channel.dice.chance(0.7), args),
    );
  }

  onMethod(said: Method, body: string): void {
    const { model } = this;
    if (said.name === 'basic.ack' || said.name === 'basic.nack') {
      this.confirm(Number(said.args.deliveryTag), said.args.multiple, said.name === 'basic.nack');
    } else {
      const detail = body || ('messageCount' in said.args ? said.args.messageCount : '');
      const event = `${said.name} ${detail}`.trim();
      const expected = model.events[this.received++];
      if (event !== expected) this.fail(`received "${event}" instead of "${expected}"`);
      if (body !== '') this.delivered++;
    }
    if (this.received < model.events.length || this.confirmed.size < model.published) return;
    if (this.bursts++ < BURSTS) this.burst();
    else this.done = true;
  }

  private confirm(tag: number, multiple: boolean, isRefused: boolean): void {
    for (let number = multiple ? 1 : tag; number <= tag; number++) {
      if (this.confirmed.has(number)) continue;
      this.confirmed.add(number);
      if (isRefused === this.model.refused.includes(number)) continue;
      this.fail(`publish ${number} was wrongly ${isRefused ? 'rejected' : 'accepted'}`);
    }
  }

  private fail(what: string): void {
    const history = `${JSON.stringify(this.bounds)}: ${this.sent.join(', ')}`;
    this.channel.fail(new Violation('channel order', 'AMQP', `${this.queue} ${what} after ${history}`));
  }

  private burst(): void {
    const { model, channel, queue } = this;
    const { dice } = channel;
    // A client can settle only the deliveries that it has received before the burst.
    const tags = dice.shuffle([...model.unacked.keys()]);
    const frames = Array.from({ length: dice.between(1, 14) }, (_, index) => this.next(tags, index === 0));
    if (this.bursts < BURSTS) {
      model.count();
      frames.push(this.frames.count());
    } else {
      model.delete();
      frames.push(method(CHANNEL, 'queue.delete', { queue, ifUnused: false, ifEmpty: false, noWait: false }));
    }
    this.sent.push('wait');
    channel.send(...frames);
  }

  /** Applies one random method to the model, and returns its frames. */
  private next(tags: number[], isFirst: boolean): Uint8Array {
    const { model, queue, frames, sent } = this;
    const { dice } = this.channel;
    const action = dice.chance(0.55)
      ? 'publish'
      : dice.pick(['settle', 'settle', 'consume', 'consume', 'get', 'purge', 'count', 'bind']);
    if (action === 'settle' && tags.length > 0) return this.settle(tags.pop()!, isFirst);
    // The model has one consumer, so a new one starts only when the previous one holds no messages.
    if (action === 'consume' && (model.consumer !== undefined || model.unacked.size === 0))
      return this.toggleConsumer();
    if (action === 'get' || action === 'purge' || action === 'count') {
      sent.push(action);
      model[action]();
      return frames[action]();
    }
    if (action === 'bind') {
      const binding = { queue, exchange: EXCHANGE, routingKey: queue, arguments: EMPTY_TABLE };
      model.bind(!model.isBound);
      sent.push(model.isBound ? 'bind' : 'unbind');
      if (model.isBound) return method(CHANNEL, 'queue.bind', { ...binding, noWait: false });
      return method(CHANNEL, 'queue.unbind', binding);
    }
    const body = `m${model.published + 1}${'.'.repeat(dice.between(0, 9))}`;
    const needsBinding = dice.chance(0.3);
    sent.push(needsBinding ? `route ${body}` : `publish ${body}`);
    model.publish(body, needsBinding);
    return publish(CHANNEL, queue, body, 4000, needsBinding ? EXCHANGE : '');
  }

  private settle(deliveryTag: number, isFirst: boolean): Uint8Array {
    const { maxLength, maxBytes } = this.bounds;
    // In a queue without a limit, a requeued message may overtake the channel's pending publishes.
    const requeue = (isFirst || (maxLength ?? maxBytes) !== undefined) && this.channel.dice.chance(0.3);
    this.sent.push(`${requeue ? 'requeue' : 'ack'} ${deliveryTag}`);
    this.model.settle(deliveryTag, requeue);
    if (requeue) return method(CHANNEL, 'basic.reject', { deliveryTag, requeue });
    return method(CHANNEL, 'basic.ack', { deliveryTag, multiple: false });
  }

  private toggleConsumer(): Uint8Array {
    const { model, queue, sent } = this;
    const { dice } = this.channel;
    if (model.consumer !== undefined) {
      sent.push('cancel');
      model.cancel();
      return method(CHANNEL, 'basic.cancel', { consumerTag: queue, noWait: false });
    }
    const prefetchCount = dice.between(1, 5);
    const noAck = dice.chance(0.2);
    sent.push(`consume ${noAck ? 'no-ack' : prefetchCount}`);
    model.consume(prefetchCount, noAck);
    const qos = method(CHANNEL, 'basic.qos', { prefetchSize: 0, prefetchCount, global: false });
    return Buffer.concat([qos, this.frames.consume(noAck)]);
  }
}
