import type { Clock } from '@trunkline/proto/internal';
import type { Provider } from './provider.js';

/** @limit Listed lost providers | {count}, for {ms LISTED} | The oldest are left out. */
const MAX_LOST = 100;
/** Time for which a lost provider stays listed, in milliseconds. */
const LISTED = 3_600_000;

interface LostProvider {
  readonly provider: Provider;
  /** Time of the disconnect on the monotonic clock, in milliseconds. */
  readonly since: number;
  /** Whether the provider closed its session itself, as it does in a planned restart. */
  readonly hasLeft: boolean;
}

/** A service, with the name of the provider whose streams became stale last. */
interface ServiceState {
  readonly silent: string;
  readonly totals: { readonly streams: { readonly stale: number } };
}

/** Remembers disconnected dynamic providers, so that operators see them as down instead of not at all. */
export class LostProviders {
  private readonly byName = new Map<string, LostProvider>();

  constructor(private readonly clock: Clock) {}

  add(provider: Provider, hasLeft: boolean): void {
    const { label } = provider;
    const { byName } = this;
    byName.delete(label);
    byName.set(label, { provider, since: this.clock.now(), hasLeft });
    if (byName.size > MAX_LOST) byName.delete(byName.keys().next().value!);
  }

  returned({ label }: Provider): void {
    this.byName.delete(label);
  }

  /** Returns the providers to list. One that left on purpose is listed only while its streams are stale. */
  list(services: Iterable<ServiceState>): Provider[] {
    if (this.byName.size === 0) return [];
    const missed = new Set<string>();
    for (const { silent, totals } of services) if (totals.streams.stale > 0) missed.add(silent);
    const oldest = this.clock.now() - LISTED;
    return [...this.byName.values()]
      .filter(({ provider, since, hasLeft }) => missed.has(provider.label) || (!hasLeft && since > oldest))
      .map(({ provider }) => provider);
  }
}
