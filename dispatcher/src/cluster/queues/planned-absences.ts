import type { QueueHomes } from '../../table/queue-homes.js';
import type { StreamRouter } from '../streams/stream-router.js';
import { currentHome } from './succession.js';

const UNTIL_RETURN = Number.POSITIVE_INFINITY;

/** Tracks the homes that have announced their departure in their lease, until this node reaches them or a successor. */
export class PlannedAbsences {
  /** The time until which each absence counts as planned, by the name of a fixed home or by `anyHome`. */
  private readonly ends = new Map<string, number>();
  /** The node that was last seen as the home of the replicated queues. */
  private lastHome = '';

  /** @param lease The time that a home has to become reachable after its return, in ms. */
  constructor(
    private readonly router: StreamRouter,
    private readonly homes: () => QueueHomes,
    private readonly now: () => number,
    private readonly lease: number,
  ) {}

  /** A node without a lease would not learn of the return. */
  has(home: string): boolean {
    const end = this.ends.get(home);
    return end !== undefined && this.now() < end && !this.router.membership.isAlone;
  }

  leaseChanged(): void {
    const { nodes } = this.router.membership;
    const { others, anyHome } = this.homes();
    for (const node of others) {
      const share = nodes.get(node)?.lease.share;
      if (share === 0) this.ends.set(node, UNTIL_RETURN);
      else if (share !== undefined) this.returned(node, node);
    }
    if (anyHome === undefined) return;
    const home = currentHome(Array.from(nodes.all(), ({ lease }) => lease));
    if (home !== undefined) {
      this.lastHome = home.node;
      this.returned(anyHome, home.node);
    } else if (nodes.get(this.lastHome)?.lease.replica?.state === 'leaving') this.ends.set(anyHome, UNTIL_RETURN);
  }

  private returned(home: string, node: string): void {
    const { ends, router } = this;
    // The routes follow a lease with a delay, so the first change never ends the absence.
    if (ends.get(home) === UNTIL_RETURN) ends.set(home, this.now() + this.lease);
    else if (node === router.self || router.routeTo(this.homes().resolve(home)) !== undefined) ends.delete(home);
  }
}
