// A stream that merges its providers is live only with the responses of all of them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import { CODE } from '../../support/topologies.js';

const TABLE = { keep: 'lastPerKey', sendHandler: 'all' };

for (const areInOneProcess of [false, true]) {
  const which = areInOneProcess ? 'of the same process' : 'of another process';

  test(`a merged table is stale while a provider ${which} is connected only to another node`, async () => {
    const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...TABLE }] });
    await cluster.converge();
    const advance = (ms: number) => cluster.world.until(ms, 10, () => false);
    const first = cluster.newProcess('north');
    const depots = ['north', 'south'].map((name, index) => {
      const provider = new Provider();
      provider.provideTable(CODE, (table) => table.replace([[name, 1]]));
      return { provider, process: index === 0 || areInOneProcess ? first : cluster.newProcess(name) };
    });
    const connect = (index: number, node: string) => {
      const { provider, process } = depots[index]!;
      provider.offerAt(cluster.dial(node, process));
    };
    connect(0, 'a');
    connect(1, 'b');
    await advance(3000);
    const tables = ['a', 'b'].map((node) => new Client(cluster.dial(node)).table(CODE));
    const views = () => tables.map((table) => `${table.status} ${table.size}`);
    await advance(3000);
    assert.deepEqual(views(), ['stale 1', 'stale 1']);
    for (const { reason } of tables) assert.match(reason, /connected to node [ab], .*"everywhere"/);
    connect(0, 'b');
    connect(1, 'a');
    await advance(3000);
    assert.deepEqual(views(), ['live 2', 'live 2']);
  });
}
