// Nodes, runners and clients of different minor versions work together, so that a 2.x cluster upgrades node by node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { LIMIT } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';

const moduleOf = (source: string) => `data:text/javascript,${encodeURIComponent(source)}`;

/** Returns the Node.js options that make a process report another version. */
function reporting(version: string): string[] {
  const source = JSON.stringify(`export const PRODUCT_VERSION = '${version}';`);
  const hooks = `const load = (url, context, next) =>
    url.endsWith('/generated/version.js') ? { format: 'module', source: ${source}, shortCircuit: true } : next(url, context);`;
  return ['--import', moduleOf(`import { registerHooks } from 'node:module'; ${hooks} registerHooks({ load });`)];
}

test(
  'nodes of different minor versions form a cluster, and hand over their queues',
  requires('nats-server'),
  async () => {
    const source = { name: 'api', path: '/', every: '1h' };
    await using system = await ReplicatedCluster.create({
      services: [queue(1), { code: 2, source }],
      sources: { api: { http: 'http://127.0.0.1:1', budget: '1/1s' } },
    });
    await system.start('a');
    await system.roles({ a: 'home' });
    const later = await system.configure('b');
    await later.startDispatcher({ node: reporting('2.99.0') });
    await system.roles({ a: 'home', b: 'standby' });
    const publisher = await later.publisher();
    assert.equal((await later.client()).connection.session?.peerVersion, '2.99.0');
    assert.equal(await publisher.publish(1, 'first', { timeoutMs: LIMIT }), 1);
    await system.stop('a');
    assert.equal(await publisher.publish(1, 'second', { timeoutMs: LIMIT }), 2);
    // The process of the sources has the real version.
    const hasRunner = async () => (await later.list<{ standby: boolean }>('sources')).some(({ standby }) => !standby);
    await system.until(hasRunner, 'the runner of another minor version is active');
  },
);
