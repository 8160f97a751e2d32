import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trunkline } from '../support/command.js';
import { LIMIT, ProcessCluster } from '../support/process-cluster.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const sourcesOf = (path: string) => ({ api: { http: `http://127.0.0.1:1/${path}`, budget: '1/1s' } });

test('reload names the nodes that differ, and reaches every node with --all', requires('nats-server'), async (t) => {
  const more = {
    sources: sourcesOf('sandbox'),
    services: [{ code: 2, source: { name: 'api', path: '/', every: '1h' } }],
  };
  await using cluster = await ProcessCluster.start({ nodes: ['a', 'b'], more } as never);
  const [a, b] = [cluster.node('a'), cluster.node('b')];
  const reload = async (...flags: string[]) => {
    const command = trunkline(t, ['reload', '--dispatcher', a.address, '--timeout', '1m', ...flags]);
    return `${await command.exited}\n${command.out}${command.err}`;
  };
  for (const node of [a, b]) node.write({ ...node.configuration, sources: sourcesOf('production') });
  assert.match(
    await reload('--all', '--dry-run'),
    /^0\nnode a:\n.*would apply: sources\n.*node b:\n.*would apply: sources\n/s,
  );
  assert.match(await reload(), /^0\n.*applied: sources\n.*warning: node b has a different configuration/s);
  assert.match(await reload('--all'), /^0\nnode a:\n {2}no change\nnode b:\n.*applied: sources\n/s);
  await until(
    async () => (await a.list<{ differs: boolean }>('nodes')).every(({ differs }) => !differs),
    'no node differs',
    LIMIT,
  );

  b.write({ ...b.configuration, sources: sourcesOf('other') });
  await reload('--node', 'b');
  assert.match(await reload('--all'), /^0\n.*warning: node b has a different configuration/s);
  b.write({ ...b.configuration, sources: {} });
  assert.match(
    await reload('--all'),
    /^3\nnode a:\n {2}no change\nnode b:\n {2}CONFIG_INVALID.*failed at 1 of 2 nodes: b/s,
  );
  await b.dispatcher.kill();
  assert.match(await reload('--all'), /^3\n.*node b:\n {2}DISCONNECTED/s);

  await a.dispatcher.kill();
  await cluster.nats.kill();
  await a.startDispatcher();
  assert.match(await reload('--all'), /^0\nnode a:\n.*warning: this node is not in contact with its cluster/s);
});
