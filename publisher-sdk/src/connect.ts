import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/connect';
import { type OfferOptions, openProvider } from './open-provider.js';
import type { Provider } from './provider.js';

/**
 * Connects to a dispatcher and resolves with a provider once the first session is open. The provider then reconnects
 * automatically (rule 11).
 * @param target An address such as `tcp://127.0.0.1:7400`, a list of addresses that are retried in order, or an
 * existing connection to share, such as `client.connection` (rule 13).
 * @throws TrunklineError ADDRESS_INVALID, OPTION_INVALID, TIMEOUT, ABORTED, or the non-retryable error with which the
 * dispatcher rejected the session.
 */
export async function connect(target: ConnectTarget, options: ConnectOptions & OfferOptions = {}): Promise<Provider> {
  return openProvider<ConnectOptions>(openConnection, target, options, options.log ?? consoleLog);
}
