import type { GotMessage } from '../broker/ports.js';
import { ByteWriter } from '../codec/byte-writer.js';
import { type Method, type MethodArguments, methodId } from '../codec/methods.js';
import { AmqpError } from '../codec/reply.js';
import type { AmqpChannel } from './channel.js';
import { ChannelConsumer } from './channel-consumer.js';

/**
 * Handles every method on an open channel except publishes and acknowledgements. If the result is a promise, the
 * channel defers further frames until the promise settles.
 * @throws AmqpError
 */
export function handleMethod(channel: AmqpChannel, method: Method): Promise<void> | undefined {
  const { broker } = channel;
  switch (method.name) {
    case 'channel.open':
      throw new AmqpError('CHANNEL_ERROR', "second 'channel.open' seen");
    case 'channel.close':
      channel.end('closed');
      channel.reply('channel.close-ok', {});
      channel.owner.channelClosed(channel);
      return undefined;
    case 'channel.flow':
      if (!method.args.active) throw new AmqpError('NOT_IMPLEMENTED', 'active=false');
      channel.reply('channel.flow-ok', { active: true });
      return undefined;
    case 'channel.flow-ok':
    case 'basic.cancel-ok':
      return undefined;
    case 'access.request':
      // Access tickets are a leftover from AMQP 0-8 and are ignored.
      channel.reply('access.request-ok', { ticket: 1 });
      return undefined;

    case 'exchange.declare': {
      const { exchange, passive, noWait, ...terms } = method.args;
      const reply = () => replyUnlessNoWait(channel, noWait, 'exchange.declare-ok', {});
      if (!passive) return broker.declareExchange({ name: exchange, ...terms }).then(reply);
      broker.checkExchange(exchange);
      reply();
      return undefined;
    }
    case 'exchange.delete': {
      const { exchange, ifUnused, noWait } = method.args;
      return broker
        .deleteExchange(exchange, { ifUnused })
        .then(() => replyUnlessNoWait(channel, noWait, 'exchange.delete-ok', {}));
    }
    case 'exchange.bind': {
      const { noWait, ...binding } = method.args;
      return broker.bindExchange(binding).then(() => replyUnlessNoWait(channel, noWait, 'exchange.bind-ok', {}));
    }
    case 'exchange.unbind': {
      const { noWait, ...binding } = method.args;
      return broker.unbindExchange(binding).then(() => replyUnlessNoWait(channel, noWait, 'exchange.unbind-ok', {}));
    }

    case 'queue.declare':
      return declareQueue(channel, method.args);
    case 'queue.bind': {
      const { queue, exchange, noWait, ...binding } = method.args;
      return broker
        .bindQueue({ source: exchange, destination: queue, ...binding })
        .then(() => replyUnlessNoWait(channel, noWait, 'queue.bind-ok', {}));
    }
    case 'queue.unbind': {
      const { queue, exchange, ...binding } = method.args;
      return broker
        .unbindQueue({ source: exchange, destination: queue, ...binding })
        .then(() => channel.reply('queue.unbind-ok', {}));
    }
    case 'queue.purge': {
      const { queue, noWait } = method.args;
      return broker
        .purgeQueue(queue)
        .then((messageCount) => replyUnlessNoWait(channel, noWait, 'queue.purge-ok', { messageCount }));
    }
    case 'queue.delete': {
      const { queue, ifUnused, ifEmpty, noWait } = method.args;
      return broker
        .deleteQueue(queue, { ifUnused, ifEmpty })
        .then((messageCount) => replyUnlessNoWait(channel, noWait, 'queue.delete-ok', { messageCount }));
    }

    case 'basic.qos': {
      const { prefetchSize, prefetchCount, global } = method.args;
      if (prefetchSize !== 0) throw new AmqpError('NOT_IMPLEMENTED', `prefetch_size!=0 (${prefetchSize})`);
      broker.setPrefetch(prefetchCount, global);
      channel.reply('basic.qos-ok', {});
      return undefined;
    }
    case 'basic.consume':
      return consume(channel, method.args);
    case 'basic.cancel':
      return cancel(channel, method.args);
    case 'basic.get': {
      // The method may have waited behind blocked publishes. With `no-ack`, a message for a closed socket would be lost.
      if (channel.output.closed) return undefined;
      const { queue, noAck } = method.args;
      return broker.get(queue, { noAck }).then((message) => replyToGet(channel, message, noAck));
    }
    case 'basic.recover':
    case 'basic.recover-async':
      if (!method.args.requeue) throw new AmqpError('NOT_IMPLEMENTED', 'requeue=false');
      // As in RabbitMQ, `recover-ok` is sent before the redelivered messages.
      if (method.name === 'basic.recover') channel.reply('basic.recover-ok', {});
      channel.recover();
      return undefined;

    case 'confirm.select':
      if (channel.publishes.transaction !== undefined) {
        throw new AmqpError('PRECONDITION_FAILED', 'cannot switch from tx to confirm mode');
      }
      channel.publishes.confirming = true;
      replyUnlessNoWait(channel, method.args.noWait, 'confirm.select-ok', {});
      return undefined;
    case 'tx.select':
      if (channel.publishes.confirming) {
        throw new AmqpError('PRECONDITION_FAILED', 'cannot switch from confirm to tx mode');
      }
      channel.beginTransactions();
      channel.reply('tx.select-ok', {});
      return undefined;
    case 'tx.commit':
      checkTransactional(channel);
      return channel.commit().then(() => channel.reply('tx.commit-ok', {}));
    case 'tx.rollback':
      checkTransactional(channel);
      channel.rollback();
      channel.reply('tx.rollback-ok', {});
      return undefined;

    default:
      throw new AmqpError('COMMAND_INVALID', `a client must not send ${method.name} on a channel`);
  }
}

type ReplyMethod =
  | 'exchange.declare-ok'
  | 'exchange.delete-ok'
  | 'exchange.bind-ok'
  | 'exchange.unbind-ok'
  | 'queue.bind-ok'
  | 'queue.purge-ok'
  | 'queue.delete-ok'
  | 'confirm.select-ok';

/** Sends a reply method, unless the client set `no-wait` or the channel has closed. */
function replyUnlessNoWait<Name extends ReplyMethod>(
  channel: AmqpChannel,
  noWait: boolean,
  name: Name,
  args: MethodArguments<Name>,
): void {
  if (!noWait && channel.isOpen) channel.reply(name, args);
}

function checkTransactional({ publishes }: AmqpChannel): void {
  if (publishes.transaction === undefined) throw new AmqpError('PRECONDITION_FAILED', 'channel is not transactional');
}

async function declareQueue(
  channel: AmqpChannel,
  { queue, passive, noWait, ...terms }: MethodArguments<'queue.declare'>,
): Promise<void> {
  const { broker } = channel;
  const status = passive ? broker.checkQueue(queue) : broker.declareQueue({ name: queue, ...terms });
  const { name, messages, consumers } = status instanceof Promise ? await status : status;
  if (noWait || !channel.isOpen) return;
  channel.reply('queue.declare-ok', { queue: name, messageCount: messages, consumerCount: consumers });
}

async function consume(
  channel: AmqpChannel,
  { queue, consumerTag, noAck, exclusive, noWait, arguments: args }: MethodArguments<'basic.consume'>,
): Promise<void> {
  const { consumers, broker, owner } = channel;
  if (consumers.has(consumerTag)) {
    throw new AmqpError('NOT_ALLOWED', `attempt to reuse consumer tag '${consumerTag}'`);
  }
  const tag = consumerTag === '' ? owner.newConsumerTag() : consumerTag;
  const consumer = new ChannelConsumer(tag, noAck, channel);
  const member = await broker.consume({ queue, tag, noAck, exclusive, arguments: args }, consumer);
  if (!channel.isOpen) return;
  consumers.set(tag, consumer);
  consumer.member = member;
  if (!noWait) channel.reply('basic.consume-ok', { consumerTag: tag });
  member.start();
}

/** Handles `basic.cancel`. Cancelling an unknown consumer tag also succeeds. */
async function cancel(channel: AmqpChannel, { consumerTag, noWait }: MethodArguments<'basic.cancel'>): Promise<void> {
  const consumer = channel.consumers.get(consumerTag);
  channel.consumers.delete(consumerTag);
  await consumer?.member?.cancel();
  if (!noWait && channel.isOpen) channel.reply('basic.cancel-ok', { consumerTag });
}

function replyToGet(channel: AmqpChannel, message: GotMessage | undefined, noAck: boolean): void {
  if (!channel.isOpen) return;
  if (message === undefined) {
    channel.reply('basic.get-empty', {});
    return;
  }
  const { delivery, remaining } = message;
  const { content, redelivered } = delivery;
  const head = new ByteWriter(16);
  head.u32(methodId('basic.get-ok'));
  head.u64(channel.delivered(delivery, noAck));
  head.u8(redelivered ? 1 : 0);
  const tail = new ByteWriter(4);
  tail.u32(remaining);
  content.next();
  channel.withContent(head.result(), content, tail.result());
}
