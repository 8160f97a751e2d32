import type { QueueHomes } from '../../routing/queue-homes.js';
import type { StreamRouter } from '../streams/stream-router.js';
import { currentHome } from './succession.js';

/** Tracks the homes that have announced their departure in their lease, until this node reaches them or a successor. */
export class PlannedAbsences {
  /** By the name of a fixed home or by `anyHome`. A home that has `returned` has a lease, but no route yet. */
  private readonly states = new Map<string, 'away' | 'returned'>();
  /** The node that was last seen as the home of the replicated queues. */
  private lastHome = '';

  constructor(
    private readonly router: StreamRouter,
    private readonly homes: () => QueueHomes,
  ) {}

  /** A node without a lease would not learn of the return. */
  has(home: string): boolean {
    return this.states.has(home) && !this.router.membership.isAlone;
  }

  leaseChanged(): void {
    const { nodes } = this.router.membership;
    const { others, anyHome } = this.homes();
    for (const node of others) {
      const share = nodes.get(node)?.lease.share;
      if (share === 0) this.states.set(node, 'away');
      else if (share !== undefined) this.returned(node, node);
      else this.missing(node);
    }
    if (anyHome === undefined) return;
    const home = currentHome(Array.from(nodes.all(), ({ lease }) => lease));
    if (home !== undefined) {
      this.lastHome = home.node;
      this.returned(anyHome, home.node);
    } else if (nodes.get(this.lastHome)?.lease.replica?.state === 'leaving') this.states.set(anyHome, 'away');
    else this.missing(anyHome);
  }

  /** A home that vanishes again without an announcement has failed. */
  private missing(home: string): void {
    if (this.states.get(home) === 'returned') this.states.delete(home);
  }

  private returned(home: string, node: string): void {
    const { states, router } = this;
    // The routes follow a lease with a delay, so the first change never ends the absence.
    if (states.get(home) === 'away') states.set(home, 'returned');
    else if (node === router.self || router.routeTo(this.homes().resolve(home)) !== undefined) states.delete(home);
  }
}
