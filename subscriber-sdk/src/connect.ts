import type { Lenient, Opened, ServiceTypes } from '@trunkline/proto/internal';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/internal/connect';
import type { Client } from './client.js';
import { openClient } from './open-client.js';
import type { TypedClient } from './typed-client.js';

/**
 * Connects to a dispatcher and resolves with a client once the first session is open. The client then reconnects
 * automatically. A failed call leaves no open sockets or timers.
 * @typeParam Services Optional types of the services, against which the compiler checks codes, params and bodies.
 * @param target An address such as `tcp://127.0.0.1:7400`, a list of addresses that are retried in order, or an
 * existing connection to share, such as `provider.connection`.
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
