import type { Connection, Lenient } from '@trunkline/proto';
import {
  type Client,
  type ClientEvents,
  type ClientState,
  type CommandOptions,
  command,
  type Message,
  type MessageIterator,
  type RequestOptions,
  type SubscribeOptions,
  type Subscription,
  type Table,
  type TableOptions,
} from '@trunkline/subscriber/core';
import { type BodyOf, codeOf, type OptionsAnd, type ParamsAnd, type ParamsOption, type Service } from './service.js';
import { timeoutOf } from './timeouts.js';
import { checked, parse } from './validation.js';

/** A response whose `json()` returns the body type of its service. */
export interface ContractMessage<Body> extends Message {
  json(): Body;
}

type Listener<Body> = (message: ContractMessage<Body>) => unknown;

/** A subscription whose loops and `message` listeners receive typed messages. */
export type ContractSubscription<Body> = {
  [Symbol.asyncIterator](): MessageIterator<ContractMessage<Body>>;
  on(name: 'message', listener: Listener<Body>): () => void;
  once(name: 'message', listener: Listener<Body>): () => void;
  off(name: 'message', listener: Listener<Body>): void;
} & Subscription;

type WithParams<Options, S extends Service> = Omit<Lenient<Options>, 'params'> & ParamsOption<S>;
type ClientListener<Name extends keyof ClientEvents> = (...args: ClientEvents[Name]) => unknown;

/** The members that a page's client has too. */
export type Reader = Pick<Client, 'state' | 'connection' | 'request' | 'subscribe' | 'table' | 'on' | 'off'>;

/** The plain client of each caller. With `instanceof` in its place, every page would contain the class. */
export const readers = new WeakMap<object, Reader>();

/** Reads the live services of a contract. Pages get it from `useClient`. */
export class ContractCaller {
  /** A page's client lacks the methods for queues, so only `ContractClient` exposes it. */
  protected readonly client: Reader;

  /** @internal */
  constructor(client: Reader) {
    this.client = client;
    readers.set(this, client);
  }

  /** Current connection state. */
  get state(): ClientState {
    return this.client.state;
  }

  /** The client's connection. Pass it to the publisher's `connect` to provide services over it too. */
  get connection(): Connection {
    return this.client.connection;
  }

  /**
   * Checks the params, and resolves with the answer to a call. The default timeout follows from the call's deadline.
   * @throws ValidationError The params are invalid, and nothing was sent.
   * @throws TrunklineError The errors of a plain `request`.
   */
  request<S extends Service<'call'>>(
    service: S,
    ...rest: OptionsAnd<WithParams<RequestOptions, S>>
  ): Promise<ContractMessage<BodyOf<S>>>;
  request(service: Service, options: Lenient<RequestOptions> = {}): Promise<Message> {
    return checked(
      () => checkCall(service, 'request', 'call', options),
      () => this.client.request(service.code, withTimeout(service, options)),
    );
  }

  /**
   * Checks the params, and resolves with the answer to a command, which starts at most once. The default timeout follows
   * from the command's `maxWait` and deadline.
   * @throws ValidationError The params are invalid, and nothing was sent.
   * @throws TrunklineError A retryable error if the command has not started, OUTCOME_UNKNOWN if it may have, or the error
   * with which it was refused or has failed.
   */
  command<S extends Service<'command'>>(
    service: S,
    ...rest: OptionsAnd<WithParams<CommandOptions, S>>
  ): Promise<ContractMessage<BodyOf<S>>>;
  command(service: Service, options: Lenient<CommandOptions> = {}): Promise<Message> {
    return checked(
      () => checkCall(service, 'command', 'command', options),
      () => command(this.client as Client, service.code, withTimeout(service, options)),
    );
  }

  /** Subscribes to a value or to events. Without a handler, use a `message` listener or a `for await` loop. */
  subscribe<S extends Service<'value' | 'events' | 'push'>>(
    service: S,
    ...rest: OptionsAnd<WithParams<SubscribeOptions, S>, [handler?: Listener<BodyOf<S>>]>
  ): ContractSubscription<BodyOf<S>>;
  subscribe(service: Service, options?: Lenient<SubscribeOptions>, handler?: Listener<unknown>): Subscription {
    return this.client.subscribe(codeOf(service, 'subscribe', ['value', 'events', 'push']), options, handler);
  }

  /** Returns a live table, which loads in the background. Use `table.ready()` to wait for it. */
  table<S extends Service<'table'>>(
    service: S,
    ...rest: ParamsAnd<S, Lenient<Omit<TableOptions, 'decode'>>>
  ): Table<BodyOf<S>>;
  table(service: Service, params?: unknown, options?: Lenient<TableOptions>): Table {
    return this.client.table(codeOf(service, 'table', ['table']), params, options);
  }

  /** Adds an event listener and returns a function that removes it. */
  on<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): () => void {
    return this.client.on(name, listener);
  }

  /** Removes a listener that was added with `on`. */
  off<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): void {
    this.client.off(name, listener);
  }
}

function checkCall(service: Service, method: string, kind: 'call' | 'command', { params }: { params?: unknown }) {
  codeOf(service, method, [kind]);
  return parse(service, 'params', params);
}

export function withTimeout<Options extends { readonly timeoutMs?: number | undefined }>(
  service: Service,
  options: Options,
): Options {
  if (options.timeoutMs !== undefined) return options;
  // Adding a field after a spread takes 1.7 µs on Node.js 20, and overwriting one takes 0.1 µs.
  const timed: { timeoutMs: number | undefined } = { timeoutMs: undefined, ...options };
  timed.timeoutMs = timeoutOf(service);
  return timed as Options;
}
