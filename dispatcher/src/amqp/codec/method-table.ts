/**
 * The AMQP 0-9-1 methods, including RabbitMQ's extensions. Each entry has the class and method ID, and the arguments in
 * wire order. Consecutive bits share a byte. Fields named `reserved…` are skipped when decoding, and encoded as zero or
 * empty.
 *
 * A `short` is a string of up to 255 bytes, and a `long` is a string or byte array of any length.
 */
export const methodTable = {
  'connection.start': {
    id: [10, 10],
    fields: { versionMajor: 'u8', versionMinor: 'u8', serverProperties: 'table', mechanisms: 'long', locales: 'long' },
  },
  'connection.start-ok': {
    id: [10, 11],
    fields: { clientProperties: 'table', mechanism: 'short', response: 'long', locale: 'short' },
  },
  'connection.secure': { id: [10, 20], fields: { challenge: 'long' } },
  'connection.secure-ok': { id: [10, 21], fields: { response: 'long' } },
  'connection.tune': { id: [10, 30], fields: { channelMax: 'u16', frameMax: 'u32', heartbeat: 'u16' } },
  'connection.tune-ok': { id: [10, 31], fields: { channelMax: 'u16', frameMax: 'u32', heartbeat: 'u16' } },
  'connection.open': { id: [10, 40], fields: { virtualHost: 'short', reserved1: 'short', reserved2: 'bit' } },
  'connection.open-ok': { id: [10, 41], fields: { reserved1: 'short' } },
  'connection.close': {
    id: [10, 50],
    fields: { replyCode: 'u16', replyText: 'short', classId: 'u16', methodId: 'u16' },
  },
  'connection.close-ok': { id: [10, 51], fields: {} },
  'connection.blocked': { id: [10, 60], fields: { reason: 'short' } },
  'connection.unblocked': { id: [10, 61], fields: {} },
  'connection.update-secret': { id: [10, 70], fields: { newSecret: 'long', reason: 'short' } },
  'connection.update-secret-ok': { id: [10, 71], fields: {} },

  'channel.open': { id: [20, 10], fields: { reserved1: 'short' } },
  'channel.open-ok': { id: [20, 11], fields: { reserved1: 'long' } },
  'channel.flow': { id: [20, 20], fields: { active: 'bit' } },
  'channel.flow-ok': { id: [20, 21], fields: { active: 'bit' } },
  'channel.close': { id: [20, 40], fields: { replyCode: 'u16', replyText: 'short', classId: 'u16', methodId: 'u16' } },
  'channel.close-ok': { id: [20, 41], fields: {} },

  'access.request': {
    id: [30, 10],
    fields: { realm: 'short', exclusive: 'bit', passive: 'bit', active: 'bit', write: 'bit', read: 'bit' },
  },
  'access.request-ok': { id: [30, 11], fields: { ticket: 'u16' } },

  'exchange.declare': {
    id: [40, 10],
    fields: {
      reserved1: 'u16',
      exchange: 'short',
      type: 'short',
      passive: 'bit',
      durable: 'bit',
      autoDelete: 'bit',
      internal: 'bit',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'exchange.declare-ok': { id: [40, 11], fields: {} },
  'exchange.delete': { id: [40, 20], fields: { reserved1: 'u16', exchange: 'short', ifUnused: 'bit', noWait: 'bit' } },
  'exchange.delete-ok': { id: [40, 21], fields: {} },
  'exchange.bind': {
    id: [40, 30],
    fields: {
      reserved1: 'u16',
      destination: 'short',
      source: 'short',
      routingKey: 'short',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'exchange.bind-ok': { id: [40, 31], fields: {} },
  'exchange.unbind': {
    id: [40, 40],
    fields: {
      reserved1: 'u16',
      destination: 'short',
      source: 'short',
      routingKey: 'short',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'exchange.unbind-ok': { id: [40, 51], fields: {} },

  'queue.declare': {
    id: [50, 10],
    fields: {
      reserved1: 'u16',
      queue: 'short',
      passive: 'bit',
      durable: 'bit',
      exclusive: 'bit',
      autoDelete: 'bit',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'queue.declare-ok': { id: [50, 11], fields: { queue: 'short', messageCount: 'u32', consumerCount: 'u32' } },
  'queue.bind': {
    id: [50, 20],
    fields: {
      reserved1: 'u16',
      queue: 'short',
      exchange: 'short',
      routingKey: 'short',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'queue.bind-ok': { id: [50, 21], fields: {} },
  'queue.purge': { id: [50, 30], fields: { reserved1: 'u16', queue: 'short', noWait: 'bit' } },
  'queue.purge-ok': { id: [50, 31], fields: { messageCount: 'u32' } },
  'queue.delete': {
    id: [50, 40],
    fields: { reserved1: 'u16', queue: 'short', ifUnused: 'bit', ifEmpty: 'bit', noWait: 'bit' },
  },
  'queue.delete-ok': { id: [50, 41], fields: { messageCount: 'u32' } },
  'queue.unbind': {
    id: [50, 50],
    fields: { reserved1: 'u16', queue: 'short', exchange: 'short', routingKey: 'short', arguments: 'table' },
  },
  'queue.unbind-ok': { id: [50, 51], fields: {} },

  'basic.qos': { id: [60, 10], fields: { prefetchSize: 'u32', prefetchCount: 'u16', global: 'bit' } },
  'basic.qos-ok': { id: [60, 11], fields: {} },
  'basic.consume': {
    id: [60, 20],
    fields: {
      reserved1: 'u16',
      queue: 'short',
      consumerTag: 'short',
      noLocal: 'bit',
      noAck: 'bit',
      exclusive: 'bit',
      noWait: 'bit',
      arguments: 'table',
    },
  },
  'basic.consume-ok': { id: [60, 21], fields: { consumerTag: 'short' } },
  'basic.cancel': { id: [60, 30], fields: { consumerTag: 'short', noWait: 'bit' } },
  'basic.cancel-ok': { id: [60, 31], fields: { consumerTag: 'short' } },
  'basic.publish': {
    id: [60, 40],
    fields: { reserved1: 'u16', exchange: 'short', routingKey: 'short', mandatory: 'bit', immediate: 'bit' },
  },
  'basic.return': {
    id: [60, 50],
    fields: { replyCode: 'u16', replyText: 'short', exchange: 'short', routingKey: 'short' },
  },
  'basic.deliver': {
    id: [60, 60],
    fields: { consumerTag: 'short', deliveryTag: 'u64', redelivered: 'bit', exchange: 'short', routingKey: 'short' },
  },
  'basic.get': { id: [60, 70], fields: { reserved1: 'u16', queue: 'short', noAck: 'bit' } },
  'basic.get-ok': {
    id: [60, 71],
    fields: { deliveryTag: 'u64', redelivered: 'bit', exchange: 'short', routingKey: 'short', messageCount: 'u32' },
  },
  'basic.get-empty': { id: [60, 72], fields: { reserved1: 'short' } },
  'basic.ack': { id: [60, 80], fields: { deliveryTag: 'u64', multiple: 'bit' } },
  'basic.reject': { id: [60, 90], fields: { deliveryTag: 'u64', requeue: 'bit' } },
  'basic.recover-async': { id: [60, 100], fields: { requeue: 'bit' } },
  'basic.recover': { id: [60, 110], fields: { requeue: 'bit' } },
  'basic.recover-ok': { id: [60, 111], fields: {} },
  'basic.nack': { id: [60, 120], fields: { deliveryTag: 'u64', multiple: 'bit', requeue: 'bit' } },

  'confirm.select': { id: [85, 10], fields: { noWait: 'bit' } },
  'confirm.select-ok': { id: [85, 11], fields: {} },

  'tx.select': { id: [90, 10], fields: {} },
  'tx.select-ok': { id: [90, 11], fields: {} },
  'tx.commit': { id: [90, 20], fields: {} },
  'tx.commit-ok': { id: [90, 21], fields: {} },
  'tx.rollback': { id: [90, 30], fields: {} },
  'tx.rollback-ok': { id: [90, 31], fields: {} },
} as const;
