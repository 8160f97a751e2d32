import { Provider } from '../../providers/provider.js';

/** Another node of the cluster, acting as the provider of the requests that it owns. */
export class NodeProvider extends Provider {
  /** Subscriptions at other nodes are counted separately, so that the totals of all nodes add up. */
  override countsIn<Counts>(totals: { readonly atNodes: Counts }): Counts {
    return totals.atNodes;
  }
}
