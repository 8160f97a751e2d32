// The rules by which nodes find the home of the replicated queues, and decide who tries to replace it. They need not be
// exact: the log admits only one claim at a time.

import type { Lease } from '../ports.js';
import type { Claim, ReplicaStatus } from './replica.js';

type Member = Pick<Lease, 'node' | 'replica'>;
type Holder = ReplicaStatus & { readonly node: string };

/** Disk room that a successor must have beyond the rejected messages, so that equal disks do not trade the role. */
const SPARE_ROOM = 16 * 1024 * 1024;

const holdsClaim = ({ state }: ReplicaStatus): boolean => state === 'home' || state === 'opening';

/** Returns the member that holds the highest claim of each log. Claims of different logs cannot be compared. */
export function claimHolders(members: Iterable<Member>): Map<string, Holder> {
  const holders = new Map<string, Holder>();
  for (const { node, replica } of members) {
    if (replica !== undefined && holdsClaim(replica) && replica.claim > (holders.get(replica.log)?.claim ?? 0))
      holders.set(replica.log, { ...replica, node });
  }
  return holders;
}

/**
 * Returns the member that serves the queues. The home of a replaced log soon reports an error and gives up, and no
 * member counts as the home until then.
 */
export function currentHome(members: Iterable<Member>): Holder | undefined {
  const all = [...claimHolders(members).values()];
  const [holder, rival] = all.length > 1 ? all.filter(({ error }) => error === '') : all;
  return rival === undefined && holder?.state === 'home' ? holder : undefined;
}

/**
 * Whether another member holds the log's latest claim or a later one, or is about to announce that claim.
 * @param log ID of the log, or an empty string if this node has read nothing.
 */
export function isClaimHeld(log: string, claim: Claim | undefined, others: readonly Member[]): boolean {
  const sequence = claim?.sequence ?? 0;
  return others.some(({ replica }) => {
    if (replica === undefined) return false;
    if (holdsClaim(replica)) return (log === '' || replica.log === log) && replica.claim >= sequence;
    return replica.state === 'standby' && replica.run === claim?.run && replica.claim < sequence && !replica.error;
  });
}

/**
 * Whether another member could commit in the place of a home that cannot.
 * @param bytes Size of the messages that did not fit on the home's disk, or 0.
 */
export function hasSuccessor(log: string, others: readonly Member[], bytes: number): boolean {
  return others.some(({ replica }) => {
    if (replica?.state !== 'standby' || replica.log !== log || replica.error !== '') return false;
    return bytes === 0 || (!replica.handicap && replica.room >= bytes + SPARE_ROOM);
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

/** Whether a listed member has, or may still serve, a store that should be moved in. */
const mayHaveStore = ({ replica }: Member): boolean => replica?.importing !== false;

/**
 * Returns the new value of `status.awaited`. A node stays in it while it is down, because it has to restart before it
 * can move its store in.
 */
export function awaitedNodes({ status, homes, others }: Candidacy): string[] {
  if (status.log !== '') return [];
  return homes.filter((name) => {
    const member = others.find(({ node }) => node === name);
    return member === undefined ? status.awaited?.includes(name) : mayHaveStore(member);
  });
}

/**
 * Returns the states of the members that should take over before this node, or undefined if this node must not take
 * over at all.
 */
export function predecessors({ self, status, homes, others }: Candidacy): ReplicaStatus['state'][] | undefined {
  const listed = others.filter(({ node }) => homes.includes(node));
  // Never start an empty log while any listed node knows of a store that should be moved in.
  const awaits = (replica: ReplicaStatus | undefined) => Boolean(replica?.awaited?.length);
  if (status.log === '' && (awaits(status) || listed.some((member) => mayHaveStore(member) || awaits(member.replica))))
    return undefined;
  const rank = (node: string, { handicap }: ReplicaStatus) => homes.indexOf(node) + (handicap ? homes.length : 0);
  return listed.flatMap(({ node, replica }) => {
    const isBefore = replica?.importing === status.importing && rank(node, replica) < rank(self, status);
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
