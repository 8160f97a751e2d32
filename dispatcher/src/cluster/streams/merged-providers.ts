import type { Core } from '../../core/core.js';
import type { Provider } from '../../providers/provider.js';
import type { Registry } from '../../streams/registry.js';
import { reviewSource } from '../../streams/status/source-health.js';
import { spans } from '../membership/owner-table.js';
import { joinedRanges, MAX_RANGES, within } from '../membership/served-codes.js';
import type { Lease } from '../ports.js';

/** Identifies a provider on all nodes, for as long as its process runs. */
const idOf = ({ session, number }: Provider): string =>
  `${btoa(String.fromCharCode(...(session?.peer.instance ?? [])))}.${number}`;

/**
 * Finds the providers of merged streams that are connected only to other nodes. An owner asks only its own providers,
 * so its streams lack their responses.
 */
export class MergedProviders {
  /** See `Lease.merged`. */
  published: Lease['merged'] = undefined;
  private absent: readonly { readonly node: string; readonly codes: readonly number[] }[] = [];

  constructor(
    private readonly core: Core,
    private readonly registry: Registry,
  ) {}

  get hasAbsent(): boolean {
    return this.absent.length > 0;
  }

  /** Returns a node that has a provider of the code which this node lacks. */
  nodeOf(code: number): string | undefined {
    return this.absent.find(({ codes }) => spans(codes, code))?.node;
  }

  /** Updates the status of the merged streams. Returns true if the lease has to be rewritten. */
  update(others: readonly Lease[]): boolean {
    const { registry, published, absent } = this;
    const merged = [...registry.allServices()]
      .filter(({ sendHandler, definition }) => sendHandler.joins && definition.providers === 'dynamic')
      .map(({ definition }) => definition);
    const own = new Map<string, number[]>();
    for (const [provider, offered] of merged.length > 0 ? registry.offers.byProvider() : []) {
      const codes = joinedRanges([...within(offered, merged)]);
      // Only one runner of a source is active.
      if (codes.length > 0 && !provider.runsSources) own.set(idOf(provider), codes);
    }
    this.published = own.size === 0 ? undefined : Object.fromEntries([...own].slice(0, MAX_RANGES));
    this.absent = others.flatMap(({ node, merged = {} }) =>
      Object.entries(merged).flatMap(([id, codes]) => (own.has(id) ? [] : { node, codes })),
    );
    if (JSON.stringify(this.absent) !== JSON.stringify(absent)) {
      this.core.bulkTasks.each(registry.streamsIn([], merged), (stream) => {
        if (!stream.isClosed) reviewSource(stream);
      });
    }
    return JSON.stringify(this.published) !== JSON.stringify(published);
  }
}
