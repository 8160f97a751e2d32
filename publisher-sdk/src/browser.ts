// Entry point for browsers and bundlers. It has the same exports as `index.ts` and imports no Node.js module.
export { DataMessage, type ErrorCode, type Lenient } from '@trunkline/proto';
export {
  type ConnectCurve,
  type ConnectOptions,
  type ConnectTarget,
  collectGarbageEarly,
} from '@trunkline/proto/internal/browser';
export {
  type CallHandler,
  type Codes,
  type EndOptions,
  type Handler,
  type HostOptions,
  type LenientSubscription,
  type LenientTable,
  type LenientTypedSubscription,
  MAX_UNCONFIRMED,
  type OfferOptions,
  type Provided,
  type ProvidedCall,
  type ProvidedTable,
  Provider,
  type ProviderEvents,
  type ProviderOptions,
  type ProviderState,
  PublishManyError,
  type PublishMessage,
  type PublishOptions,
  type PushOptions,
  type PushResult,
  push,
  type Reply,
  type RespondOptions,
  type RowKey,
  type RowOptions,
  response,
  type StopOptions,
  type StreamResponse,
  type Subscription,
  type TableHandler,
  type TypedCallHandler,
  type TypedHandler,
  type TypedProvider,
  type TypedSubscription,
} from './core.js';

import { type Lenient, type Opened, type ServiceTypes, TrunklineError } from '@trunkline/proto/internal';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/internal/browser';
import { type OfferOptions, openProvider } from './open-provider.js';
import type { Provider } from './provider.js';
import type { TypedProvider } from './typed-provider.js';

export { TrunklineError };

/**
 * Connects to a dispatcher over the browser's WebSocket and resolves with a provider once the first session is open.
 * The provider then reconnects automatically.
 * @typeParam Services Optional types of the services, against which the compiler checks codes, params and bodies.
 * @param target A WebSocket address such as `wss://trunkline.example.com`, a list of addresses, or a connection to
 * share.
 * @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID, TIMEOUT, ABORTED, or the non-retryable error with which the
 * dispatcher rejected the session.
 */
export function connect<Services extends ServiceTypes<Services> = never, Target extends ConnectTarget = never>(
  target: Target | ConnectTarget,
  options?: Lenient<ConnectOptions & OfferOptions>,
): Promise<Opened<Services, Target, TypedProvider<Services>, Provider>>;
export async function connect(
  target: ConnectTarget,
  options: Lenient<ConnectOptions & OfferOptions> = {},
): Promise<Provider> {
  return openProvider<Lenient<ConnectOptions>>(openConnection, target, options, options.log ?? consoleLog);
}

/**
 * Always rejects, because a browser cannot listen. The export exists for code that is shared between Node.js and
 * browsers.
 * @throws TrunklineError OPTION_INVALID
 */
export async function bind(address: string): Promise<Provider> {
  throw new TrunklineError('OPTION_INVALID', `a browser cannot listen on "${address}": use connect instead`);
}
