import { Timer, TrunklineError } from '@trunkline/proto';
import type { AdminContext } from '../context.js';

/** Time for which the reload of a node is awaited, in ms. */
const RELOAD_WITHIN = 20_000;

/**
 * Reloads every node, and returns the result or error of each. The local node is last, because its reload can end the
 * caller's session.
 */
export async function reloadNodes(
  { core, cluster }: AdminContext,
  reload: (node: string) => Promise<string>,
): Promise<object[]> {
  const { timers } = core.context;
  const attempt = (node: string) =>
    new Promise<string>((resolve, reject) => {
      const late = new TrunklineError('TIMEOUT', 'the node has not answered, and may still reload');
      const timer = new Timer({ onTimer: () => reject(late) });
      timers.start(timer, RELOAD_WITHIN);
      reload(node)
        .then(resolve, reject)
        .finally(() => timers.stop(timer));
    });
  const resultOf = async (node: string, isLost = false) => {
    try {
      if (isLost)
        throw new TrunklineError('DISCONNECTED', 'the node is lost; if it is still running, reload it when it returns');
      // Other nodes are reloading at the same time, so their differences are outdated.
      return { node, ...(JSON.parse(await attempt(node)) as object), differing: undefined };
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      return { node, error: { code: error.code, message: error.message } };
    }
  };
  const others = cluster!.nodes().filter(({ self, state }) => !self && state !== 'left');
  const results = await Promise.all(others.map(({ node, state }) => resultOf(node, state === 'lost')));
  return [...results, await resultOf(cluster!.self)].sort((a, b) => (a.node < b.node ? -1 : 1));
}
