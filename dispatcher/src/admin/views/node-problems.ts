import type { NodeState } from '../../cluster/ports.js';
import { dateOf, type Moment } from '../../core/columns.js';
import type { AdminContext } from '../context.js';
import type { Trouble } from './problems.js';
import { withReplicationProblems } from './replication-problems.js';

type Description = readonly [what: string, advice: string];

const byState: Partial<Record<NodeState['state'], Description>> = {
  lost: ['is lost', 'The other nodes have taken over its streams. The node takes its share back when it rejoins.'],
  unreachable: [
    'is unreachable',
    'The node is still a member, so its streams are stale on this node. Check the network between the nodes.',
  ],
  alone: [
    'cannot renew its lease in NATS',
    'The other nodes may give the node up. Check that NATS is running, is reachable from the node, and has free storage.',
  ],
  joining: [
    'has not joined the cluster',
    'The node subscribes to no provider until it joins. Check that NATS is reachable and has JetStream enabled.',
  ],
};
const OBSTRUCTED = 'The node serves no streams meanwhile, and joins by itself once the cause is removed.';
const SILENT: Description = ['is not responding', 'All totals and lists exclude this node.'];
const DIFFERS: Description = [
  'has different services, access rules or queue home nodes',
  'Configure the same services, sources, access rules and home nodes on all nodes, then run "trunkline reload --all".',
];
const HOME_DOWN: Description = [
  'is down, and its queues are unavailable',
  'Publishers and consumers wait for the node. Its stored messages are available again when it restarts.',
];

/**
 * Returns the cluster problems visible from this node.
 * @param silent Nodes that did not respond to the query.
 */
export function nodeProblems({ cluster, homes }: AdminContext, silent: ReadonlySet<string>, at: Moment): Trouble[] {
  const nodes = cluster?.nodes() ?? [];
  const problems = nodes.flatMap(({ node, state, since, differs, obstacle }) => {
    if (obstacle !== undefined) return [problemOf(node, [`cannot join the cluster: ${obstacle}`, OBSTRUCTED], 0)];
    const isGone = state === 'lost' || state === 'left';
    const lesser = silent.has(node) ? SILENT : differs ? DIFFERS : undefined;
    const words = isGone && homes.others.has(node) ? HOME_DOWN : (byState[state] ?? lesser);
    return words === undefined ? [] : [problemOf(node, words, isGone ? dateOf(since, at) : 0)];
  });
  for (const home of homes.others)
    if (!nodes.some(({ node }) => node === home)) problems.push(problemOf(home, HOME_DOWN, 0));
  return withReplicationProblems(problems, nodes, homes.listed);
}

function problemOf(node: string, [what, advice]: Description, since: number): Trouble {
  const text = `node ${node} ${what}`;
  return { kind: 'node', node, text, since, subscribers: 0, messages: 0, advice, command: 'trunkline nodes' };
}
