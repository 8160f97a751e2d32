import type { BodyOf, CodeOf, Lenient, ParamsOf, ServiceType, ServiceTypes } from '@trunkline/proto/internal';
import type { Client } from './client.js';
import type { Consumer } from './consumers/consumer.js';
import type { QueueMessage } from './consumers/queue-message.js';
import type { MessageIterator } from './iterator.js';
import type { Message } from './message.js';
import type { ConsumeOptions, RequestOptions, SubscribeOptions, TableOptions } from './options.js';
import type { Subscription } from './subscriptions/subscription.js';
import type { Task } from './subscriptions/task.js';
import type { Table } from './table.js';

/** Strings and bytes are sent as they are, so their type says nothing about the result of parsing them as JSON. */
export type Parsed<Body> = [Body] extends [string | Uint8Array] ? unknown : Body;

/** A response whose `json()` returns the service's body type. */
export interface TypedMessage<Body> extends Message {
  json(): Parsed<Body>;
}

/** A queue message whose `json()` returns the queue's body type. */
export interface TypedQueueMessage<Body> extends QueueMessage {
  json(): Parsed<Body>;
}

type Listener<Body> = (message: TypedMessage<Body>) => unknown;

/** A subscription whose loops and `message` listeners receive typed messages. */
export type TypedSubscription<Body> = {
  [Symbol.asyncIterator](): MessageIterator<TypedMessage<Body>>;
  on(name: 'message', listener: Listener<Body>): () => void;
  once(name: 'message', listener: Listener<Body>): () => void;
  off(name: 'message', listener: Listener<Body>): void;
} & Subscription;

/** A consumer whose loop receives typed messages. */
export interface TypedConsumer<Body> extends Consumer {
  [Symbol.asyncIterator](): MessageIterator<TypedQueueMessage<Body>>;
}

type WithParams<Options, Service extends ServiceType> = Omit<Options, 'params'> &
  (undefined extends ParamsOf<Service>
    ? { readonly params?: ParamsOf<Service> }
    : { readonly params: ParamsOf<Service> });

/** The arguments after the code. The options may be omitted only if the params may. */
export type Arguments<Options, Service extends ServiceType, Rest extends unknown[] = []> =
  undefined extends ParamsOf<Service>
    ? [options?: WithParams<Options, Service>, ...Rest]
    : [options: WithParams<Options, Service>, ...Rest];

/** The arguments after the code, for a method that takes the params directly. */
export type ParamsAnd<Options, Service extends ServiceType> =
  undefined extends ParamsOf<Service>
    ? [params?: ParamsOf<Service>, options?: Options]
    : [params: ParamsOf<Service>, options?: Options];

/**
 * The client that `connect<Services>()` returns. It accepts only the codes and params in `Services`, and its messages have
 * the declared body types. The types are not checked at run time.
 */
export interface TypedClient<Services extends ServiceTypes<Services>> extends Client {
  subscribe<Code extends CodeOf<Services>>(
    code: Code,
    ...rest: Arguments<
      Lenient<SubscribeOptions>,
      Services[Code],
      [handler?: (message: TypedMessage<BodyOf<Services[Code]>>) => unknown]
    >
  ): TypedSubscription<BodyOf<Services[Code]>>;
  table<Code extends CodeOf<Services>, Value = Parsed<BodyOf<Services[Code]>>>(
    code: Code,
    ...rest: ParamsAnd<Lenient<TableOptions<Value>>, Services[Code]>
  ): Table<Value>;
  request<Code extends CodeOf<Services>>(
    code: Code,
    ...rest: Arguments<Lenient<RequestOptions>, Services[Code]>
  ): Promise<TypedMessage<BodyOf<Services[Code]>>>;
  consume<Code extends CodeOf<Services>>(
    code: Code,
    options: Lenient<ConsumeOptions>,
    handler?: (message: TypedQueueMessage<BodyOf<Services[Code]>>) => unknown,
  ): TypedConsumer<BodyOf<Services[Code]>>;
  run<Code extends CodeOf<Services>>(
    task: WithParams<Omit<Lenient<Task>, 'code' | 'onMessage'>, Services[Code]> & {
      readonly code: Code;
      onMessage(message: TypedMessage<BodyOf<Services[Code]>>): unknown;
    },
  ): TypedSubscription<BodyOf<Services[Code]>>;
}
