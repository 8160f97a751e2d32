import { KILLED_QUEUES, type Kills, killIn } from '../process/queues/kills.js';
import { ProcessCluster } from '../support/process-cluster.js';

const NODES = ['a', 'b', 'c'];

/**
 * Kills three nodes in rotation while publishers and consumers use all of them. Node a is the queue's home. Returns a
 * summary.
 */
export async function killNodesUnderLoad(kills: Kills, direct: boolean): Promise<string> {
  await using system = await ProcessCluster.start({ direct, cluster: { home: 'a' }, more: KILLED_QUEUES });
  let [clients, killed] = [0, 0];
  // Every second client knows only one address, so that each node still has clients after any number of kills.
  const addresses = () =>
    system.addresses(NODES[clients % NODES.length]!).slice(0, clients++ % 2 === 0 ? 1 : undefined);
  const quiet = { onWaiting() {} };
  const cluster = {
    client: () => system.node('a').client(quiet, addresses()),
    publisher: () => system.node('a').publisher(quiet, addresses()),
    restartDispatcher: async () => {
      await system.node(NODES[killed++ % NODES.length]!).restartDispatcher();
      await system.settled();
    },
  };
  return await killIn(cluster, kills);
}
