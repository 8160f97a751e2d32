// A stream that merges its providers is live only with the responses of all of them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';
import { expectLines, linesOfServices } from '../config/helpers.js';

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

const OTHER_CENTRE = 'tcp://127.0.0.1:7420';

test('check refuses a table that merges upstream dispatchers', () => {
  const providers = [relayTo(EDGE), relayTo(OTHER_CENTRE)];
  expectLines(linesOfServices({ code: CODE, ...TABLE, providers }), [/keep: an edge cannot merge .* own service code/]);
  expectLines(linesOfServices({ code: CODE, ...TABLE, providers: providers.slice(1) }), []);
});

for (const delay of [0, 3000]) {
  test(`an edge merges events, and ends an inherited table that opens ${delay} ms after its start`, async () => {
    const { system, advance } = await standalone({});
    const centres = [OTHER_CENTRE, 'tcp://127.0.0.1:7430'];
    for (const centre of centres) {
      await system.start(centre, [{ code: 1, keep: 'lastPerKey' }, { code: 2 }]);
      const provider = new Provider();
      provider.provideTable(1, (table) => table.replace([[centre, 1]]));
      provider.provide(2, (run) => void run.respond('event'));
      provider.attach(dial(system, centre));
    }
    await advance(1000);
    await system.start(EDGE, [{ code: '1-2', sendHandler: 'all', providers: centres.map((each) => relayTo(each)) }]);
    await advance(delay);
    const client = new Client(dial(system, EDGE));
    const table = client.table(1);
    table.on('error', () => {});
    const events = observe(client.subscribe(2));
    await advance(5000);
    assert.deepEqual([table.status, table.error?.code], ['ended', 'OPTION_INVALID']);
    assert.match(table.reason, /own service code/);
    assert.equal(events.filter((line) => line === 'event').length, 2);
  });
}

for (const [where, start] of topologies) {
  test(`the exception of one merged provider ends the stream, unless it is retried ${where}`, async () => {
    for (const [options, last] of [
      [TABLE, 'end HANDLER_FAILED'],
      [{ sendHandler: 'all' }, 'end HANDLER_FAILED'],
      [{ ...TABLE, retry: { initialDelay: '10s' } }, 'stale: broken'],
    ] as const) {
      const { provide, client, advance } = await start(options);
      await provide((run) => void run.respond(1, { key: 'north' }));
      const south = await provide((run) => void run.respond(1, { key: 'south' }));
      const seen = observe(client().subscribe(CODE));
      await advance(1000);
      south[0]!.end({ code: 'HANDLER_FAILED', message: 'broken' });
      await advance(1000);
      assert.equal(seen.at(-1), last);
    }
  });
}
