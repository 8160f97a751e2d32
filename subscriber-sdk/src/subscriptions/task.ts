import type { Lenient, TrunklineError } from '@trunkline/proto';
import type { Message } from '../message.js';
import type { SubscribeOptions } from '../options.js';
import type { EndEvent, GapEvent, StatusEvent, Subscription } from './subscription.js';

/**
 * A subscription described as an object, for applications with one class per business task. Start it with `client.run`.
 */
export interface Task {
  /** Service code to subscribe to. */
  readonly code: number;
  /** Parameters for the provider: bytes or any JSON value. */
  readonly params?: unknown;
  /** Further options of the subscription. */
  readonly options?: Omit<SubscribeOptions, 'params'>;
  /** Handles one message. If the method returns a promise, the next message waits for it unless `ordered` is false. */
  onMessage(message: Message): unknown;
  /** Called when the stream becomes live or stale, the client is disconnected, or the subscription ends. */
  onStatus?(status: StatusEvent): unknown;
  /** Called when messages were lost. */
  onGap?(gap: GapEvent): unknown;
  /** Called once when the subscription ends. */
  onEnd?(end: EndEvent): unknown;
  /** Called when the subscription is refused, or when one of this object's other callbacks fails. */
  onError?(error: TrunklineError): unknown;
}

/** Routes a subscription's events to the task's methods. */
export function attachTask(subscription: Subscription, task: Lenient<Task>): void {
  if (task.onStatus !== undefined) subscription.on('status', (status) => task.onStatus?.(status));
  if (task.onGap !== undefined) subscription.on('gap', (gap) => task.onGap?.(gap));
  if (task.onEnd !== undefined) subscription.on('end', (end) => task.onEnd?.(end));
  if (task.onError !== undefined) subscription.on('error', (error) => task.onError?.(error));
}
