import { TrunklineError } from '@trunkline/proto';
import { sleep, withDeadline } from '../../core/waiting.js';
import type { AdminContext } from '../context.js';

/** Time for which the reload of a node is awaited, in ms. */
const RELOAD_WITHIN = 20_000;
/** Time for which the leases may still show the previous configurations, and the interval of the checks, in ms. */
const LEASES_WITHIN = 2000;
const POLL = 50;

/**
 * Reloads every node, and returns the result or error of each. The local node is last, because its reload can end the
 * caller's session.
 */
export async function reloadNodes(
  { core, cluster }: AdminContext,
  reload: (node: string) => Promise<string>,
  isDryRun: boolean,
): Promise<object> {
  const { timers } = core.context;
  const late = () => new TrunklineError('TIMEOUT', 'the node has not answered, and may still reload');
  const attempt = (node: string) => withDeadline(timers, RELOAD_WITHIN, () => reload(node), late);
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
  const { state } = cluster!.nodes().find(({ self }) => self)!;
  const contact = state === 'joining' || state === 'alone' ? { cutOff: true } : {};
  const results = await Promise.all(others.map(({ node, state }) => resultOf(node, state === 'lost')));
  const nodes = [...results, await resultOf(cluster!.self)].sort((a, b) => (a.node < b.node ? -1 : 1));
  if (isDryRun) return { nodes, ...contact };
  const differing = () => cluster!.nodes().flatMap(({ node, differs }) => (differs ? node : []));
  for (const end = core.now() + LEASES_WITHIN; differing().length > 0 && core.now() < end;) await sleep(timers, POLL);
  return { nodes, differing: differing(), ...contact };
}
