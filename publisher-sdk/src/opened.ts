import { type Connection, type Log, TrunklineError, type WaitingEvent } from '@trunkline/proto';
import { Provider } from './provider.js';

/** What `connect` of a provider takes beside the options of a connection. */
export interface OfferOptions {
  /**
   * Connects to all addresses at once, which are nodes of one cluster: one of them asks for each request, and when that one is
   * lost the next has the provider already. Default: to one at a time.
   */
  readonly everywhere?: boolean;
}

/** How long to wait for the first session, and who is told meanwhile. */
interface ProviderOpening {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
  readonly onWaiting?: (waiting: WaitingEvent) => void;
  readonly transport?: object;
}

type ProviderTarget = string | readonly string[] | Connection;

/** A provider, once it has a session. @throws what `Connection.ready` throws; nothing is left then */
export async function openedProvider<Options extends ProviderOpening>(
  open: (target: ProviderTarget, options: Options) => Connection,
  target: ProviderTarget,
  given: Options & OfferOptions,
  log: Log,
): Promise<Provider> {
  const { everywhere, ...rest } = given;
  const options = everywhere === undefined ? given : (rest as unknown as Options);
  const { signal, timeoutMs, onWaiting, transport } = options;
  const [first = target, ...others] = everywhere === true && Array.isArray(target) ? new Set<string>(target) : [];
  if (others.length > 0 && transport !== undefined) {
    throw new TrunklineError(
      'OPTION_INVALID',
      'everywhere does not go with transport, which is that of one connection',
    );
  }
  const provider = new Provider({ log });
  const connections = [open(first, options)];
  provider.attach(connections[0]!);
  if (onWaiting !== undefined) provider.on('waiting', onWaiting);
  try {
    for (const address of others) {
      connections.push(open(address, options));
      provider.offerAt(connections.at(-1)!);
    }
    // who is sent away by one node for good leaves the others
    if (others.length > 0) provider.on('state', (state) => state === 'closed' && provider.close());
    await Promise.any(connections.map((connection) => connection.ready(signal, timeoutMs)));
  } catch (error) {
    const reason = provider.closedBy ?? (error instanceof AggregateError ? error.errors[0] : error);
    await provider.close();
    throw reason;
  }
  return provider;
}
