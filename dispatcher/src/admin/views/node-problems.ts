import type { NodeState } from '../../cluster/ports.js';
import type { AdminContext } from '../context.js';
import { dateOf } from '../query/column.js';
import type { Moment } from '../query/list.js';
import type { Trouble } from './troubles.js';

type Words = readonly [what: string, advice: string];

const byState: Partial<Record<NodeState['state'], Words>> = {
  lost: ['is lost', 'The other nodes have taken over its streams. The node takes its share back when it rejoins.'],
  unreachable: [
    'is unreachable',
    'The node is still a member, so its streams are stale on this node. Check the network between the nodes.',
  ],
  alone: [
    'has lost its NATS connection',
    'The node receives no membership updates. Check that NATS is running and reachable from the node.',
  ],
  joining: [
    'has not joined the cluster',
    'The node subscribes to no provider until it joins. Check that NATS is reachable and has JetStream enabled.',
  ],
};
const SILENT: Words = ['is not responding', 'All totals and lists exclude this node.'];
const DIFFERS: Words = [
  'has different services or queue home nodes',
  'Configure the same services and home nodes on all nodes, then reload each node.',
];
const HOMELESS: Words = [
  'is down, and its queues are unavailable',
  'Publishers and consumers wait for the node. Its stored messages are available again when it restarts.',
];

/**
 * Returns the cluster problems visible from this node.
 * @param silent Nodes that did not respond to the query.
 */
export function nodeTroubles({ cluster, homes }: AdminContext, silent: ReadonlySet<string>, at: Moment): Trouble[] {
  const nodes = cluster?.nodes() ?? [];
  const troubles = nodes.flatMap(({ node, state, since, differs }) => {
    const isGone = state === 'lost' || state === 'left';
    const lesser = silent.has(node) ? SILENT : differs ? DIFFERS : undefined;
    const words = isGone && homes.others.has(node) ? HOMELESS : (byState[state] ?? lesser);
    return words === undefined ? [] : [troubleOf(node, words, isGone ? dateOf(since, at) : 0)];
  });
  for (const home of homes.others)
    if (!nodes.some(({ node }) => node === home)) troubles.push(troubleOf(home, HOMELESS, 0));
  return troubles;
}

function troubleOf(node: string, [what, advice]: Words, since: number): Trouble {
  const text = `node ${node} ${what}`;
  return { kind: 'node', node, text, since, subscribers: 0, messages: 0, advice, command: 'trunkline nodes' };
}
