import {
  type BodyOf,
  type CodeOf,
  type Lenient,
  type Meta,
  type ParamsOf,
  type ServiceType,
  TrunklineError,
} from '@trunkline/proto/internal';
import type { Provider } from './provider.js';
import type { Encoded, TypedProvider } from './typed-provider.js';

/** Metadata and options for `push()`. */
export interface PushOptions extends Partial<Pick<Meta, 'key' | 'tag' | 'attrs' | 'contentType'>> {
  /**
   * The params of the stream that receives the event. For a per-user service, they include the string `user`. Default:
   * none.
   */
  readonly params?: unknown;
  /** Marks a string or byte body as already encoded JSON, which the dispatcher validates. Default: false. */
  readonly json?: boolean;
  /** Timeout for the result, including any wait for a connection, in milliseconds (1..2^31-1). Default: 10,000. */
  readonly timeoutMs?: number;
  /** Aborting this signal rejects the push with ABORTED. An event that was already sent may still be delivered. */
  readonly signal?: AbortSignal;
  /** @internal The dispatcher refuses the push unless this describes its service (PROTOCOL.md §47). */
  readonly declared?: string;
  /** @internal The ID of the body to which the event keeps (PROTOCOL.md §51). */
  readonly bodyId?: number;
}

/** What the dispatcher reports for an event that it has accepted. */
export interface PushResult {
  /** The event's sequence number in its stream. */
  readonly sequence: number;
  /** Whether the stream had a subscriber, which is no proof of delivery. */
  readonly subscribed: boolean;
}

/** Names the method behind `push`. The symbol is shared, because the provider may come from another copy of the SDK. */
export const SEND_PUSH = Symbol.for('trunkline.push');

/**
 * Sends an event to the subscribers of a service with `"push": true`. May be called while disconnected. The events of
 * one stream keep the order of the calls, which need not wait for each other. An event is never sent twice.
 * @param body Undefined (empty), bytes, a string (sent as UTF-8) or any other value (sent as JSON).
 * @throws TrunklineError The code shows whether the event was delivered:
 * - TIMEOUT, ABORTED, DISCONNECTED: possibly delivered, unless the error message says that it was not sent.
 * - LIMIT_EXCEEDED: not delivered, because of a dispatcher's limit or because 65,536 pushes or 64 MiB are in progress.
 * - FORBIDDEN, PARAMS_INVALID, NOT_PROVIDED, SHUTTING_DOWN, CLOSED and all others: not delivered.
 */
export function push<Sender extends Provider, Code extends number>(
  provider: Sender,
  code: Code & CodeFor<ServicesOf<Sender>>,
  ...rest: ArgumentsFor<ServicesOf<Sender>, Code>
): Promise<PushResult>;
export function push(
  provider: Provider,
  code: number,
  body?: unknown,
  options: Lenient<PushOptions> = {},
): Promise<PushResult> {
  try {
    const send = (provider as unknown as Partial<Record<symbol, Send>> | undefined)?.[SEND_PUSH];
    if (send === undefined)
      throw TrunklineError.ofCall('OPTION_INVALID', 'the first argument of push must be a provider');
    return send.call(provider, code, body, options);
  } catch (error) {
    return Promise.reject(error);
  }
}

type Send = (this: Provider, code: number, body: unknown, options: Lenient<PushOptions>) => Promise<PushResult>;

/** The services of a typed provider, or undefined. */
type ServicesOf<Sender> =
  Sender extends TypedProvider<infer Services> ? ([keyof Services] extends [never] ? undefined : Services) : undefined;
type CodeFor<Services> = Services extends undefined ? number : CodeOf<Services>;
type ArgumentsFor<Services, Code> = Services extends undefined
  ? [body: unknown, options?: Lenient<PushOptions>]
  : TypedArguments<Extract<Services[Code & keyof Services], ServiceType>>;

type TypedOptions<Service extends ServiceType> = Lenient<Omit<PushOptions, 'params'>> &
  (undefined extends ParamsOf<Service>
    ? { readonly params?: ParamsOf<Service> }
    : { readonly params: ParamsOf<Service> });

/** The options may be omitted only if the params may. */
type TypedArguments<Service extends ServiceType> =
  | [body: Encoded, options: TypedOptions<Service> & { readonly json: true }]
  | (undefined extends ParamsOf<Service>
      ? [body: BodyOf<Service>, options?: TypedOptions<Service>]
      : [body: BodyOf<Service>, options: TypedOptions<Service>]);
