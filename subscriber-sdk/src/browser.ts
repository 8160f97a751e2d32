// Entry point for browsers and bundlers. It has the same exports as `index.ts` and imports no Node.js module.
export { type ErrorCode, isOutcomeUnknown, type Lenient, TrunklineError } from '@trunkline/proto';
export {
  type ConnectCurve,
  type ConnectOptions,
  type ConnectTarget,
  collectGarbageEarly,
} from '@trunkline/proto/internal/browser';
export {
  type AcceptedEvent,
  Client,
  type ClientEvents,
  type ClientOptions,
  type ClientState,
  type CommandOptions,
  type ConsumeOptions,
  Consumer,
  type ConsumerEvents,
  type ConsumerState,
  command,
  type EndEvent,
  type ExtendOptions,
  type GapEvent,
  type GroupInfo,
  Message,
  type MessageHandler,
  type MessageIterator,
  type NackOptions,
  type PeekedMessage,
  PermanentError,
  type PurgeOptions,
  type PurgeResult,
  purgeMatching,
  QueueAdmin,
  type QueueHandler,
  type QueueInfo,
  QueueMessage,
  type QueueOptions,
  type RedriveOptions,
  type RedriveResult,
  type RequestOptions,
  type SlowEvent,
  type SnapshotEvent,
  type StartOption,
  type StatusEvent,
  type SubscribeOptions,
  Subscription,
  type SubscriptionEvents,
  type SubscriptionState,
  Table,
  type TableEvents,
  type TableOptions,
  type TableStatus,
  type Task,
  type TypedClient,
  type TypedConsumer,
  type TypedMessage,
  type TypedQueueMessage,
  type TypedSubscription,
} from './core.js';

import type { Lenient, Opened, ServiceTypes } from '@trunkline/proto/internal';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/internal/browser';
import type { Client } from './client.js';
import { openClient } from './open-client.js';
import type { TypedClient } from './typed-client.js';

/**
 * Connects to a dispatcher over the browser's WebSocket and resolves with a client once the first session is open. The
 * client then reconnects automatically.
 * @typeParam Services Optional types of the services, against which the compiler checks codes, params and bodies.
 * @param target A WebSocket address such as `wss://trunkline.example.com`, a list of addresses, or a connection to
 * share.
 * @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID, HANDLER_EXISTS, TIMEOUT, ABORTED, or the non-retryable error
 * with which the dispatcher rejected the session.
 */
export function connect<Services extends ServiceTypes<Services> = never, Target extends ConnectTarget = never>(
  target: Target | ConnectTarget,
  options?: Lenient<ConnectOptions>,
): Promise<Opened<Services, Target, TypedClient<Services>, Client>>;
export async function connect(target: ConnectTarget, options: Lenient<ConnectOptions> = {}): Promise<Client> {
  return openClient(openConnection(target, options), options, options.log ?? consoleLog);
}
