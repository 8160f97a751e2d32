// The rules by which nodes find the home of the replicated queues, and decide who tries to replace it. They need not be
// exact: the log admits only one claim at a time.

import type { Lease } from '../ports.js';
import type { Claim, ReplicaStatus } from './replica.js';

type Member = Pick<Lease, 'node' | 'replica'>;

const holdsClaim = ({ state }: ReplicaStatus): boolean => state === 'home' || state === 'opening';

/** Returns the member that holds the highest claim. */
export function claimHolder(members: Iterable<Member>): (ReplicaStatus & { readonly node: string }) | undefined {
  let holder: (ReplicaStatus & { readonly node: string }) | undefined;
  for (const { node, replica } of members) {
    if (replica !== undefined && holdsClaim(replica) && replica.claim > (holder?.claim ?? 0))
      holder = { ...replica, node };
  }
  return holder;
}

/** Whether another member holds the log's latest claim or a later one, or is about to announce that claim. */
export function isClaimHeld(claim: Claim | undefined, others: readonly Member[]): boolean {
  const sequence = claim?.sequence ?? 0;
  return others.some(({ replica }) => {
    if (replica === undefined) return false;
    if (holdsClaim(replica)) return replica.claim >= sequence;
    return replica.state === 'standby' && replica.run === claim?.run && replica.claim < sequence;
  });
}

/** The situation of a standby that finds no home. */
export interface Candidacy {
  readonly self: string;
  readonly status: ReplicaStatus;
  /** The names in `cluster.home`. */
  readonly homes: readonly string[];
  readonly others: readonly Member[];
}

/**
 * Returns the states of the members that should take over before this node, or undefined if this node must not take
 * over at all.
 */
export function predecessors({ self, status, homes, others }: Candidacy): ReplicaStatus['state'][] | undefined {
  const listed = others.filter(({ node }) => homes.includes(node));
  // Never start an empty log while a listed node has, or may still serve, a store that should be moved in.
  if (status.log === '' && listed.some(({ replica }) => replica?.importing !== false)) return undefined;
  return listed.flatMap(({ node, replica }) => {
    const isBefore = homes.indexOf(node) < homes.indexOf(self) && replica?.importing === status.importing;
    return isBefore ? [replica.state] : [];
  });
}

/** Returns the highest position of any copy. If the log ends before it, NATS has lost confirmed commits. */
export function highestPosition({ status, others }: Candidacy): number {
  const copies = others
    .flatMap(({ replica }) => replica ?? [])
    .filter(({ log }) => status.log === '' || log === status.log);
  return Math.max(status.position, ...copies.map(({ position }) => position));
}
