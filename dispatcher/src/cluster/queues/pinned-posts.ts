import type { Peer } from '../../peers/peer.js';
import type { QueueHomes } from '../../routing/queue-homes.js';
import type { NodeNetwork } from '../rpc/node-session.js';

/**
 * Ties an HTTP post to the process that has resolved its queue's name. The next home, or the same node after a restart,
 * may give the code of a non-durable queue to another queue.
 */
export class PinnedPosts {
  private readonly pins = new WeakMap<Peer, string | undefined>();

  constructor(
    private readonly network: NodeNetwork,
    private readonly homes: () => QueueHomes,
  ) {}

  /** Identifies the home's process. A node has a new token after each restart. */
  private get home(): string | undefined {
    const { main } = this.homes();
    return main === undefined ? this.network.self : this.network.routeTo(main)?.token;
  }

  add(peer: Peer): void {
    if (!this.has(peer)) this.pins.set(peer, this.home);
  }

  has(peer: Peer): boolean {
    return this.pins.has(peer);
  }

  /** Fails a pinned post if its home has changed, and returns whether it has. */
  failIfMoved(peer: Peer): boolean {
    if (!this.has(peer) || this.pins.get(peer) === this.home) return false;
    peer.session.close('DISCONNECTED', 'the home node of the non-durable queue has stopped serving it', true);
    return true;
  }
}
