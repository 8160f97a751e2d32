import { Timer, TrunklineError } from '@trunkline/proto/internal';
import { MAX_NODE_TIMEOUT_MS } from '../../streams/placement.js';
import type { AdminContext, OperatedCluster } from '../context.js';

/** Time that a cluster-wide query waits for each other node, in milliseconds. */
export const NODE_TIMEOUT_MS = 3000;

/** Returns the names of the cluster members, sorted so that every node computes the same order. */
export function memberNames(cluster: OperatedCluster): string[] {
  return cluster
    .nodes()
    .flatMap(({ node, state }) => (state === 'left' || state === 'lost' ? [] : [node]))
    .sort();
}

/**
 * Queries nodes concurrently and returns their responses in the order of `names`.
 * @param missing Receives the names of nodes that are unavailable, time out or do not support the query.
 * @throws TrunklineError if a node rejects the query as invalid.
 */
export async function askNodes<Answer>(
  { core, cluster }: AdminContext,
  names: readonly string[],
  missing: Set<string>,
  ask: (node: string) => Promise<Answer>,
): Promise<Map<string, Answer>> {
  const members = memberNames(cluster!);
  const since = core.now();
  const timers: Timer[] = [];
  const after = (ms: number) =>
    new Promise<undefined>((resolve) => {
      timers.push(new Timer({ onTimer: () => resolve(undefined) }));
      core.context.timers.start(timers.at(-1)!, ms);
    });
  const timeout = after(NODE_TIMEOUT_MS);
  const late = async (node: string): Promise<undefined> => {
    await timeout;
    const extra = Math.min(cluster!.linkAllowance?.(node, since) ?? 0, MAX_NODE_TIMEOUT_MS - NODE_TIMEOUT_MS);
    if (extra > 0) await after(extra);
  };
  const ignoreUnavailable = (error: unknown): undefined => {
    if (!(error instanceof TrunklineError && (error.retryable || error.code === 'UNKNOWN_SERVICE'))) throw error;
  };
  const asked = names.map((node) => {
    if (node === cluster!.self) return ask(node);
    return members.includes(node) ? Promise.race([ask(node).catch(ignoreUnavailable), late(node)]) : undefined;
  });
  const answers = await Promise.all(asked).finally(() => {
    for (const timer of timers) core.context.timers.stop(timer);
  });
  const found = new Map<string, Answer>();
  for (const [index, node] of names.entries()) {
    if (answers[index] === undefined) missing.add(node);
    else found.set(node, answers[index]);
  }
  return found;
}
