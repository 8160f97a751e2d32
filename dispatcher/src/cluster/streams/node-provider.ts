import { Provider } from '../../providers/provider.js';

/** Another node of the cluster, acting as the provider of the requests that it owns. */
export class NodeProvider extends Provider {
  /**
   * Counts subscriptions at other nodes separately from subscriptions at providers, so that cluster-wide totals count
   * nothing twice.
   */
  override countsIn<Counts>(totals: { readonly atNodes: Counts }): Counts {
    return totals.atNodes;
  }

  override get isNode(): boolean {
    return true;
  }
}
