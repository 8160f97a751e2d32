import type { Lenient, Opened, ServiceTypes } from '@trunkline/proto/internal';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/internal/connect';
import { type OfferOptions, openProvider } from './open-provider.js';
import type { Provider } from './provider.js';
import type { TypedProvider } from './typed-provider.js';

/**
 * Connects to a dispatcher and resolves with a provider once the first session is open. The provider then reconnects
 * automatically.
 * @typeParam Services Optional types of the services, against which the compiler checks codes, params and bodies.
 * @param target An address such as `tcp://127.0.0.1:7400`, a list of addresses that are retried in order, or an
 * existing connection to share, such as `client.connection`.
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
