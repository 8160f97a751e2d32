import { type Connection, TrunklineError } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { Configuration } from '../routing/configuration.js';
import { parseProviderName } from '../routing/relay-name.js';
import { SOURCES_PROVIDER } from '../sources/definitions.js';
import { Provider } from './provider.js';

export const PROVIDER_REMOVED = new TrunklineError('CLOSED', 'the provider was removed from the configuration');

/** Manages the connections to static providers. Services that list the same address share one connection. */
export class StaticProviders {
  private readonly providers = new Map<string, { provider: Provider; connection: Connection | undefined }>();

  constructor(
    private readonly core: Core,
    private readonly dial: (provider: Provider) => Connection,
  ) {}

  /**
   * Returns the provider for a name in the forwarding table, creating it if necessary. The connection is opened later,
   * by `update`.
   */
  get(name: string): Provider {
    let entry = this.providers.get(name);
    if (entry === undefined) {
      const { address } = parseProviderName(name);
      entry = { provider: new Provider(this.core, name, address, address), connection: undefined };
      this.providers.set(name, entry);
    }
    return entry.provider;
  }

  /** Connects to the sources process and to every address that a service lists, and closes all other connections. */
  update({ services, sources }: Configuration): void {
    const named = new Set(services.flatMap(({ providers }) => (providers === 'dynamic' ? [] : providers)));
    if (sources !== undefined) named.add(this.get(SOURCES_PROVIDER).id);
    for (const [address, entry] of this.providers) {
      if (named.has(address)) {
        // After a reload, reconnect even to a provider that rejected the session permanently, because the token may
        // have changed.
        if (entry.connection?.state === 'closed') entry.connection = undefined;
        entry.connection ??= this.dial(entry.provider);
      } else {
        this.providers.delete(address);
        void entry.connection?.close(PROVIDER_REMOVED);
      }
    }
  }

  *all(): Generator<Provider> {
    for (const { provider } of this.providers.values()) yield provider;
  }

  close(): void {
    for (const { connection } of this.providers.values()) void connection?.close();
    this.providers.clear();
  }
}
