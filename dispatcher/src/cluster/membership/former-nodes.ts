import type { Lease, NodeState } from '../ports.js';

/** Operators see a node for so long after it has gone, ms, and at most so many. */
const SHOWN_FOR = 3_600_000;
const MAX_SHOWN = 100;

/** Nodes that are members no more: whoever comes to look sees what has happened. */
export class FormerNodes {
  private readonly gone = new Map<string, NodeState>();

  /** @param before the last lease of the node; `after`: its next one */
  changed(before: Lease | undefined, after: Lease | undefined, since: number): void {
    const { node, version, share } = (after ?? before)!;
    this.gone.delete(node);
    if (after !== undefined) return;
    const nothing = { share: 0, address: '', upstreams: 0, behind: false, differs: false };
    this.gone.set(node, { node, self: false, state: share === 0 ? 'left' : 'lost', since, version, ...nothing });
    const [oldest] = this.gone.keys();
    if (this.gone.size > MAX_SHOWN) this.gone.delete(oldest!);
  }

  all(now: number): NodeState[] {
    return [...this.gone.values()].filter(({ since }) => now - since < SHOWN_FOR);
  }
}
