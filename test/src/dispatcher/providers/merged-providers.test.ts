// A stream that merges its providers is live only with the responses of all of them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import { CENTRE, CODE, dial, observe, standalone, topologies } from '../../support/topologies.js';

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

for (const [where, start] of topologies) {
  test(`a merged table is stale during the outage of one provider, and follows the others ${where}`, async () => {
    const { provide, client, advance } = await start(TABLE);
    const [north, south] = [
      await provide((run) => void run.respond(1, { key: 'north' })),
      await provide((run) => void run.respond(1, { key: 'south' })),
    ];
    const table = client().table(CODE);
    await advance(1000);
    south[0]!.stale('database down');
    north[0]!.respond(2, { key: 'north' });
    await advance(1000);
    assert.deepEqual([table.status, table.reason, table.get('north')], ['stale', 'database down', 2]);
    south[0]!.live();
    await advance(1000);
    assert.equal(table.status, 'live');
  });

  test(`merged events have a gap when the run of one provider is cut off ${where}`, async () => {
    const { provide, client, advance } = await start({ sendHandler: 'all' });
    const [north, south] = [await provide(), await provide()];
    const seen = observe(client().subscribe(CODE));
    await advance(1000);
    seen.length = 0;
    south[0]!.end({ code: 'REFUSED' });
    await advance(1000);
    north[0]!.respond('a');
    await advance(1000);
    assert.deepEqual(seen, ['gap 0 source', 'a']);
  });
}

test('merged events are stale while one provider is silent, and live with a gap once it is lost', async () => {
  const { system, provide, client, advance } = await standalone({ sendHandler: 'all' });
  await provide();
  const provider = new Provider();
  provider.provide(CODE, () => {});
  provider.attach(dial(system, CENTRE));
  await advance(1000);
  const link = system.network.links(CENTRE).at(-1)!;
  const seen = observe(client().subscribe(CODE));
  await advance(1000);
  link.pause();
  await advance(15_000);
  assert.match(seen.at(-1)!, /^stale: .* silent$/);
  void provider.close();
  link.cut();
  await advance(1000);
  assert.deepEqual(seen.slice(-2), ['gap 0 source', 'live']);
});
