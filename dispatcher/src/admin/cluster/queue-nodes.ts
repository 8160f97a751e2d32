// Finds the nodes that an admin request about queues depends on.

import type { NodeState } from '../../cluster/ports.js';
import type { QueueHomes } from '../../routing/queue-homes.js';
import { NO_HOME } from '../views/replication-problems.js';

/** Returns the other nodes that store queues. `anyHome` stands for the missing home of replicated queues. */
export function queueNodes(homes: QueueHomes): string[] {
  const { main, others } = homes;
  return [...new Set(main === undefined ? others : [main, ...others])];
}

/** Explains why the queues of some nodes are unknown. Empty if `nodes` is empty. */
export function unavailableText(homes: QueueHomes, nodes: readonly string[]): string {
  const describe = (node: string) =>
    node === homes.anyHome ? NO_HOME : `the queues of node ${node} are unavailable, because it does not respond`;
  return nodes.map(describe).join('; ');
}

/**
 * Chooses the node whose copy of the replicated queues is backed up. A standby is the best source, because the home
 * cannot trim the log during a backup. If no node can reach the log, the newest copy is the best one.
 */
export function backupSource(nodes: readonly NodeState[], listed: readonly string[]): string | undefined {
  const copies = listed
    .flatMap((name) => nodes.filter(({ node, self, state }) => node === name && (self || state === 'up')))
    .flatMap(({ node, replica }) => (replica === undefined ? [] : [{ ...replica, node }]));
  // The leases of the other nodes are outdated on a node that cannot reach NATS.
  const working = nodes.some(({ self, state }) => self && state === 'up') ? copies.filter(({ error }) => !error) : [];
  const best = working.find(({ state }) => state === 'standby') ?? working.find(({ state }) => state === 'home');
  if (best !== undefined) return best.node;
  const filled = copies.filter(({ log }) => log !== '').sort((a, b) => b.position - a.position);
  return filled.every(({ log }) => log === filled[0]!.log) ? filled[0]?.node : undefined;
}
