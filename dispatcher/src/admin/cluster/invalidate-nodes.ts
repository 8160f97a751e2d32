import { TrunklineError } from '@trunkline/proto/internal';
import { sleep } from '../../core/waiting.js';
import type { AdminContext } from '../context.js';
import { askNodes, memberNames, NODE_TIMEOUT_MS } from './ask-nodes.js';

/** Interval at which an unavailable node is asked again, in ms. */
const RETRY_MS = 100;
const NOTHING_CACHED = '{}';

const incomplete = (cause: string) =>
  new TrunklineError('DISCONNECTED', `${cause}, so outdated answers may remain: repeat the invalidation`, {
    retryable: true,
  });

/**
 * Runs `invalidate` on every member of the cluster, and returns their results as JSON. An evicted node need not confirm,
 * because it serves no cached answer until it has discarded them all.
 * @throws TrunklineError DISCONNECTED if a member has not confirmed, or the error of an invalid request.
 */
export async function invalidateNodes(
  dispatcher: AdminContext,
  code: number,
  ask: (node: string) => Promise<string>,
): Promise<string[]> {
  const { core, sourceRunners } = dispatcher;
  const cluster = dispatcher.cluster!;
  const pause = () => sleep(core.context.timers, RETRY_MS);
  const isMember = (node: string) => memberNames(cluster).includes(node);
  const deadline = core.now() + NODE_TIMEOUT_MS;
  while (cluster.mayMissInvalidations && core.now() < deadline) await pause();
  const knowsMembers = !cluster.mayMissInvalidations;

  const rejections = new Map<string, string>();
  const confirm = async (node: string): Promise<string | undefined> => {
    if (node === cluster.self) return ask(node);
    do {
      try {
        return await ask(node);
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        if (error.code === 'UNKNOWN_SERVICE') return NOTHING_CACHED;
        // The local node reports an invalid request. Another node that rejects it has another configuration.
        if (!error.retryable) {
          rejections.set(node, error.message);
          return undefined;
        }
      }
      await pause();
    } while (isMember(node) && core.now() < deadline);
    return undefined;
  };
  const missing = new Set<string>();
  const hasSource = sourceRunners?.hasSource(code);
  const answers = await askNodes(dispatcher, memberNames(cluster), missing, confirm);

  if (!knowsMembers) throw incomplete(`node ${cluster.self} is cut off from its cluster`);
  const unconfirmed = [...missing]
    .filter(isMember)
    .map(
      (node) => `node ${node} ${rejections.has(node) ? `has refused (${rejections.get(node)})` : 'has not answered'}`,
    );
  if (unconfirmed.length > 0) throw incomplete(unconfirmed.join(', '));
  if (hasSource && !(await sourceRunners!.missed.publish(code, [...answers.keys()])))
    throw incomplete('NATS has not stored the invalidation for absent nodes');
  return [...answers.values()] as string[];
}
