import { Timer, TrunklineError } from '@trunkline/proto';
import type { NodeState } from '../../cluster/ports.js';
import type { AdminContext, OperatedCluster } from '../context.js';
import { dateOf, flag, integer, text } from '../query/column.js';
import type { List } from '../query/list.js';

/** The dispatchers of the cluster as this one sees them; none without a cluster. */
export const nodes: List<NodeState> = {
  columns: {
    node: text('Name of the node.', ({ node }) => node),
    self: flag('Whether it is the one that answers here.', ({ self }) => self),
    state: text(
      'up; joining (it owns nothing yet), leaving, alone (it cannot renew its lease), unreachable (it is there, and has no session with this one); for an hour left (it has handed over) or lost.',
      ({ state }) => state,
    ),
    share: integer('How much it has taken of its part, percent: a node that joins does so in steps.', ({ share }) =>
      Math.round(share * 100),
    ),
    since: integer('Since when it is known, or gone, milliseconds since 1970.', ({ since }, at) => dateOf(since, at)),
    version: text('Version of Trunkline.', ({ version }) => version),
    address: text('How this node reaches it: over tcp, or by way of NATS.', ({ address }) => address),
    upstreams: integer(
      'Requests that this node gets from it; for the node itself: those that it asks providers for.',
      ({ upstreams }) => upstreams,
    ),
    behind: flag('Whether it still has requests that belong to another node now.', ({ behind }) => behind),
    differs: flag('Whether its services are others than those of this node.', ({ differs }) => differs),
  },
  all: ({ cluster }) => cluster?.nodes() ?? [],
  key: ({ node }) => node,
  find: ({ cluster }, key) => cluster?.nodes().find(({ node }) => node === key),
};

/** An answer of the whole cluster waits so long for another node, ms. */
const ANSWER_WITHIN = 3000;

/** The members, in the same order at each of them. */
export function memberNames(cluster: OperatedCluster): string[] {
  return cluster
    .nodes()
    .flatMap(({ node, state }) => (state === 'left' || state === 'lost' ? [] : [node]))
    .sort();
}

/**
 * Asks nodes at the same time, and returns their answers in the order of `names`.
 * @param missing gets those that are away or late @throws TrunklineError what is wrong with the question
 */
export async function askNodes<Answer>(
  { core, cluster }: AdminContext,
  names: readonly string[],
  missing: Set<string>,
  ask: (node: string) => Promise<Answer>,
): Promise<Map<string, Answer>> {
  const members = memberNames(cluster!);
  let timer: Timer | undefined;
  const late = new Promise<undefined>((resolve) => {
    timer = new Timer({ onTimer: () => resolve(undefined) });
    core.context.timers.start(timer, ANSWER_WITHIN);
  });
  const away = (error: unknown): undefined => {
    if (!(error instanceof TrunklineError && (error.retryable || error.code === 'UNKNOWN_SERVICE'))) throw error;
  };
  const asked = names.map((node) => {
    if (node === cluster!.self) return ask(node);
    return members.includes(node) ? Promise.race([ask(node).catch(away), late]) : undefined;
  });
  const answers = await Promise.all(asked).finally(() => core.context.timers.stop(timer!));
  const found = new Map<string, Answer>();
  for (const [index, node] of names.entries()) {
    if (answers[index] === undefined) missing.add(node);
    else found.set(node, answers[index]);
  }
  return found;
}
