import type { Membership } from '../membership/membership.js';
import { NodeLink, type NodeLinkContext } from './node-link.js';

/** The links to all other members of the cluster. */
export class NodeLinks {
  private readonly links = new Map<string, NodeLink>();
  /** Links to nodes that have left gracefully. Their last responses may still be on the way. */
  private readonly retired = new Set<NodeLink>();

  constructor(
    private readonly membership: Membership,
    private readonly context: () => NodeLinkContext,
  ) {}

  get(node: string): NodeLink | undefined {
    return this.links.get(node);
  }

  values(): IterableIterator<NodeLink> {
    return this.links.values();
  }

  /** Opens links to new nodes and closes the links to departed nodes. */
  update(): void {
    const { nodes, former, isExcluded } = this.membership;
    for (const [node, link] of this.links) {
      if (!isExcluded && nodes.get(node)?.lease.incarnation === link.lease.incarnation) continue;
      this.links.delete(node);
      if (former.hasLeft(node) && link.isInUse) this.retired.add(link);
      else link.close();
    }
    for (const lease of isExcluded ? [] : nodes.others()) {
      if (this.links.has(lease.node) || lease.addresses.length === 0) continue;
      this.links.set(lease.node, new NodeLink(lease, this.context()));
    }
  }

  tick(): void {
    for (const link of this.links.values()) link.tick();
    for (const link of this.retired) {
      if (link.isInUse) continue;
      this.retired.delete(link);
      link.close();
    }
  }

  close(): void {
    for (const link of [...this.links.values(), ...this.retired]) link.close();
    this.links.clear();
    this.retired.clear();
  }
}
