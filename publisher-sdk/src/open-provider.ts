import {
  type Connection,
  guardedLog,
  type Lenient,
  type Log,
  TrunklineError,
  type WaitingEvent,
  warnOnce,
} from '@trunkline/proto/internal';
import { Provider } from './provider.js';

/** Provider options that `connect` accepts in addition to the connection options. */
export interface OfferOptions {
  /**
   * Whether to connect to all addresses at once instead of one at a time. The addresses must be nodes of one cluster.
   * Each request still comes from only one node, but if that node fails, another can take over without waiting for a
   * reconnect. Default: false.
   */
  readonly everywhere?: boolean;
  /**
   * Time after the end of a subscription for which the request's next handler waits for the old one to stop, in
   * milliseconds, or `Infinity`. If the option is set, the stream is stale meanwhile. Default: 4000.
   */
  readonly cleanupTimeoutMs?: number | undefined;
}

/** Options that control the wait for the first session. */
interface ProviderOpening {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
  readonly onWaiting?: ((waiting: WaitingEvent) => void) | undefined;
  readonly transport?: object | undefined;
}

type ProviderTarget = string | readonly string[] | Connection;

/**
 * Creates a provider and waits for its first session. If `Connection.ready` rejects, closes the provider and rethrows.
 */
export async function openProvider<Options extends ProviderOpening>(
  open: (target: ProviderTarget, options: Options) => Connection,
  target: ProviderTarget,
  given: Options & Lenient<OfferOptions>,
  log: Log,
): Promise<Provider> {
  const { everywhere, cleanupTimeoutMs, ...rest } = given;
  const options = everywhere === undefined && !('cleanupTimeoutMs' in given) ? given : (rest as unknown as Options);
  const { signal, timeoutMs, onWaiting, transport } = options;
  if (everywhere === true && typeof target !== 'string' && !Array.isArray(target)) {
    const text = 'the option everywhere has no effect on a shared connection: pass the addresses instead';
    warnOnce(guardedLog(log), 'everywhere', { method: 'connect' }, text);
  }
  const [first = target, ...others] = everywhere === true && Array.isArray(target) ? new Set<string>(target) : [];
  if (others.length > 0 && transport !== undefined) {
    throw new TrunklineError(
      'OPTION_INVALID',
      'the options everywhere and transport cannot be combined: a custom transport serves only one connection',
    );
  }
  const provider = new Provider({ log, cleanupTimeoutMs });
  const connections = [open(first, options)];
  provider.attach(connections[0]!);
  if (onWaiting !== undefined) provider.on('waiting', onWaiting);
  try {
    for (const address of others) {
      const connection = open(address, options);
      connection.checkUser = connections[0]!.checkUser;
      connections.push(connection);
      provider.offerAt(connection);
    }
    // If one node rejects the provider permanently, disconnect from the other nodes too.
    if (others.length > 0) provider.on('state', (state) => state === 'closed' && provider.close());
    await Promise.any(connections.map((connection) => connection.ready(signal, timeoutMs)));
  } catch (error) {
    const reason = provider.closedBy ?? (error instanceof AggregateError ? error.errors[0] : error);
    await provider.close();
    throw reason;
  }
  return provider;
}
