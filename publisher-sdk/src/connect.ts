import type { ServiceTypes } from '@trunkline/proto';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/connect';
import { type OfferOptions, openProvider } from './open-provider.js';
import type { Provider } from './provider.js';
import type { TypedProvider } from './typed-provider.js';

/**
 * Connects to a dispatcher and resolves with a provider once the first session is open. The provider then reconnects
 * automatically (rule 11).
 * @param target An address such as `tcp://127.0.0.1:7400`, a list of addresses that are retried in order, or an
 * existing connection to share, such as `client.connection` (rule 13).
 * @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID, TIMEOUT, ABORTED, or the non-retryable error with which the
 * dispatcher rejected the session.
 */
export function connect(target: ConnectTarget, options?: ConnectOptions & OfferOptions): Promise<Provider>;
/** Like `connect` without a type argument, but checks codes, params and bodies against `Services` at compile time. */
export function connect<Services extends ServiceTypes<Services>>(
  target: ConnectTarget,
  options?: ConnectOptions & OfferOptions,
): Promise<TypedProvider<Services>>;
// Calls use the first matching signature and `ReturnType` uses the last, so both are the untyped one.
export function connect(target: ConnectTarget, options?: ConnectOptions & OfferOptions): Promise<Provider>;
export async function connect(target: ConnectTarget, options: ConnectOptions & OfferOptions = {}): Promise<Provider> {
  return openProvider<ConnectOptions>(openConnection, target, options, options.log ?? consoleLog);
}
