import type { NodeState } from '../../cluster/ports.js';
import type { AdminContext } from '../context.js';
import { dateOf } from '../query/column.js';
import type { Moment } from '../query/list.js';
import type { Trouble } from './troubles.js';

type Words = readonly [what: string, advice: string];

const byState: Partial<Record<NodeState['state'], Words>> = {
  lost: ['is lost', 'The others ask for what it had. It takes its part again when it is back.'],
  unreachable: [
    'cannot be reached',
    'It is a member, and what it owns is stale here. Is the network between the nodes cut?',
  ],
  alone: ['has lost NATS', 'It does not hear which nodes there are. Does NATS run, and does the node reach it?'],
  joining: [
    'has not joined the cluster',
    'It asks no provider until it has. Does NATS run with JetStream, and does the node reach it?',
  ],
};
const SILENT: Words = ['does not answer', 'What it has is missing in all numbers and lists.'];
const DIFFERS: Words = ['has other services or homes of queues', 'Give all nodes the same ones, and reload each.'];
const HOMELESS: Words = [
  'is away, with its queues',
  'Publishers and consumers wait for it. What it has stored is there when it is back.',
];

/** What is wrong between the nodes, as this one sees it. @param silent those that have not answered */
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
  const text = `the node ${node} ${what}`;
  return { kind: 'node', node, text, since, subscribers: 0, messages: 0, advice, command: 'trunkline nodes' };
}
