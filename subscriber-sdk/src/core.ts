// The exports that do not depend on Node.js. The caller supplies the client's connection.
export { Client, type ClientEvents, type ClientOptions, type ClientState } from './client.js';
export { command } from './command.js';
export {
  Consumer,
  type ConsumerEvents,
  type ConsumerState,
  type QueueHandler,
} from './consumers/consumer.js';
export { PermanentError } from './consumers/permanent-error.js';
export { type PurgeOptions, type PurgeResult, purgeMatching } from './consumers/purge.js';
export {
  type GroupInfo,
  type PeekedMessage,
  QueueAdmin,
  type QueueInfo,
  type QueueOptions,
} from './consumers/queue-admin.js';
export { type ExtendOptions, type NackOptions, QueueMessage } from './consumers/queue-message.js';
export type { RedriveOptions, RedriveResult } from './consumers/redrive.js';
export type { MessageIterator } from './iterator.js';
export { Message } from './message.js';
export type {
  CommandOptions,
  ConsumeOptions,
  RequestOptions,
  StartOption,
  SubscribeOptions,
  TableOptions,
} from './options.js';
export type { MessageHandler } from './subscriptions/delivery.js';
export {
  type AcceptedEvent,
  type EndEvent,
  type GapEvent,
  type SnapshotEvent,
  type StatusEvent,
  Subscription,
  type SubscriptionEvents,
  type SubscriptionState,
} from './subscriptions/subscription.js';
export type { Task } from './subscriptions/task.js';
export { Table, type TableEvents, type TableStatus } from './table.js';
export type { TypedClient, TypedConsumer, TypedMessage, TypedQueueMessage, TypedSubscription } from './typed-client.js';
export type { SlowEvent } from './window-share.js';
