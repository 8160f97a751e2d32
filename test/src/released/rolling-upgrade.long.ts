// Within a major version, the nodes of a cluster are upgraded one at a time.
import { test } from 'node:test';
import { LAST_RELEASE, requires } from '../support/requirements.js';
import { LoadedCluster, NODES } from './loaded-cluster.js';
import { buildRelease } from './versions.js';

for (const [signal, order] of [
  ['SIGTERM', NODES],
  ['SIGTERM', NODES.toReversed()],
  ['SIGKILL', NODES],
] as const) {
  test(
    `replicated nodes of ${LAST_RELEASE} that get ${signal} in the order ${order.join(', ')} lose no message in a rolling upgrade`,
    requires('git', 'git-history', 'nats-server'),
    async (t) => {
      await using cluster = await LoadedCluster.start(await buildRelease(LAST_RELEASE));
      for (const node of order.map((name) => cluster.system.node(name))) {
        node.dispatcher.signal(signal);
        await node.dispatcher.ended();
        await node.startDispatcher();
        await cluster.settle();
      }
      await cluster.assertNothingLost();
      t.diagnostic(`${cluster.confirmed.size} messages`);
    },
  );
}
