import { KILLED_QUEUES, type Kills, killIn } from '../process/queues/kills.js';
import { ProcessCluster } from '../support/process-cluster.js';

const NODES = ['a', 'b', 'c'];

/** Publishers and consumers at three nodes, which are killed in turns; the first one has the queue. Returns the figures. */
export async function killNodesUnderLoad(kills: Kills, direct: boolean): Promise<string> {
  await using world = await ProcessCluster.start({ direct, cluster: { home: 'a' }, more: KILLED_QUEUES });
  let [clients, killed] = [0, 0];
  // every second one stays with its node, so that each node has clients after any number of kills
  const addresses = () => world.addresses(NODES[clients % NODES.length]!).slice(0, clients++ % 2 === 0 ? 1 : undefined);
  const quiet = { onWaiting() {} };
  const cluster = {
    client: () => world.node('a').client(quiet, addresses()),
    publisher: () => world.node('a').publisher(quiet, addresses()),
    restartDispatcher: async () => {
      await world.node(NODES[killed++ % NODES.length]!).restartDispatcher();
      await world.settled();
    },
  };
  return await killIn(cluster, kills);
}
