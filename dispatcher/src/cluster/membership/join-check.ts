import type { Configuration } from '../../routing/configuration.js';
import type { ClusterPreview, Lease, Terms } from '../ports.js';
import type { StoreIdentity } from './store-identity.js';
import { disagreement, termsOf } from './terms.js';

/** Decides whether this node agrees with its cluster about authentication, the homes and its store. */
export class JoinCheck {
  /** Undefined if the node has no store of its own. */
  store: StoreIdentity | undefined = undefined;
  /**
   * The last lease of a running node that has kept this one out. Without it, this node would take over the cluster as
   * soon as the others restart, and keep them out in turn.
   */
  private overruledBy: Lease | undefined = undefined;
  private cached: { readonly of: Configuration; readonly terms: Terms } | undefined = undefined;

  constructor(private readonly configuration: () => Configuration) {}

  get terms(): Terms {
    const configuration = this.configuration();
    if (this.cached?.of !== configuration) this.cached = { of: configuration, terms: termsOf(configuration) };
    return this.cached.terms;
  }

  private get isSoleHome(): boolean {
    const { cluster } = this.configuration();
    return cluster?.home !== undefined && cluster.home === cluster.node && cluster.homes === undefined;
  }

  /** Whether the node stores queues without replication, and so would serve them without being a member. */
  get storesQueues(): boolean {
    return this.isSoleHome || this.terms.placed.length > 0;
  }

  /** Says why this node must not join, or returns an empty string. */
  refusal({ others, storeId }: ClusterPreview): string {
    for (const lease of others) {
      const reason = this.disagreementWith(lease);
      if (reason !== undefined) return reason;
    }
    const earlier = others.length === 0 && this.overruledBy && this.disagreementWith(this.overruledBy);
    if (earlier) return `${earlier}; that node has stopped since, so restart this one if its file is right`;
    return this.storeMismatch(storeId) ?? '';
  }

  storeMismatch(expected: string | undefined): string | undefined {
    return this.storesQueues ? this.store?.mismatch(expected) : undefined;
  }

  private disagreementWith(lease: Lease): string | undefined {
    return disagreement(this.terms, this.isSoleHome, lease);
  }

  /** Notes a renewal, which proves that a lease was not left behind by a crash. */
  renewed(lease: Lease): void {
    if (this.disagreementWith(lease) !== undefined) this.overruledBy = lease;
  }

  /** Called whenever a lease changes while this node is a member. */
  noteMembership(): void {
    this.overruledBy = undefined;
    if (this.storesQueues) this.store?.register();
  }
}
