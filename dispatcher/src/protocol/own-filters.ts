// Counts the filters that a user has chosen, for the role limit `maxFilters`.
import type { User } from '../core/users.js';
import { Peer } from '../peers/peer.js';

/** What a session's count of subscription filters lacks. */
class OwnFilters {
  /** The filters that consist only of what the role imposes. */
  private readonly imposed = new Set<string>();
  /** The filters of queue consumers, by request ID. Those that have left are removed when they are read. */
  private readonly ofConsumers = new Map<number, string>();

  constructor(private readonly peer: Peer) {}

  exempt(text: string): void {
    this.imposed.add(text);
  }

  /** @param text Empty for a consumer without a filter. */
  consumerJoins(request: number, text: string): void {
    if (text === '') this.ofConsumers.delete(request);
    else this.current().set(request, text);
  }

  private current(): Map<number, string> {
    const { ofConsumers, peer } = this;
    for (const request of ofConsumers.keys()) if (!peer.consumers.has(request)) ofConsumers.delete(request);
    return ofConsumers;
  }

  get atMost(): number {
    return this.peer.filterCount + this.ofConsumers.size;
  }

  texts(): string[] {
    return [...this.peer.filterTexts().filter((text) => !this.imposed.has(text)), ...this.current().values()];
  }
}

const known = new WeakMap<Peer, OwnFilters>();

export function ownFiltersOf(peer: Peer): OwnFilters {
  const filters = known.getOrInsertComputed(peer, () => new OwnFilters(peer));
  return filters;
}

export function hasRoomForFilter({ sessions }: User, text: string, max: number): boolean {
  const all = [...sessions].filter((each) => each instanceof Peer).map(ownFiltersOf);
  if (all.reduce((sum, { atMost }) => sum + atMost, 0) < max) return true;
  const texts = new Set(all.flatMap((filters) => filters.texts()));
  return texts.has(text) || texts.size < max;
}
