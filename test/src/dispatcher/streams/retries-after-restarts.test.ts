// A stream that has been accepted is retried at a dispatcher to which it is new, too.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Provider, type Subscription as Request } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { ClusterSimulation } from '../../sim/cluster.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe } from '../../support/topologies.js';

const STANDBY = 'tcp://127.0.0.1:7420';

/** A handler that throws before its acceptance while its database is down. */
class Database {
  isDown = false;
  failures = 0;

  constructor(private readonly isQuiet = false) {}

  provider(): Provider {
    const provider = new Provider();
    provider.provide(CODE, (request: Request) => {
      if (this.isDown) throw new Error(`failure ${++this.failures}`);
      if (this.isQuiet) return;
      request.respond(1, { key: 'a' });
      request.loaded();
    });
    return provider;
  }
}

async function relayed(options: object, database = new Database()) {
  const system = new MemoryRelays();
  const services = { [CENTRE]: options, [EDGE]: { providers: [relayTo(CENTRE)] } };
  const start = (address: keyof typeof services) => system.start(address, [{ code: CODE, ...services[address] }]);
  await start(CENTRE);
  await start(EDGE);
  const connection = system.dial(CENTRE);
  database.provider().attach(connection);
  await system.advance(1000);
  /** Restarts dispatchers while the database is down. */
  const restart = async (...addresses: (keyof typeof services)[]) => {
    database.isDown = true;
    for (const address of addresses) {
      const stopped = system.dispatchers.get(address)!.stop();
      await system.advance(1000);
      await stopped;
    }
    for (const address of addresses) await start(address);
    await system.advance(15_000);
  };
  return { system, database, connection, restart };
}

for (const options of [{ keep: 'last', retry: true }, { serves: 'events' }]) {
  describe(JSON.stringify(options), () => {
    for (const [what, address, restarted] of [
      ['its dispatcher', CENTRE, [CENTRE]],
      ['the central dispatcher', EDGE, [CENTRE]],
      ['an edge and the central dispatcher', EDGE, [EDGE, CENTRE]],
    ] as const) {
      for (const isQuiet of 'serves' in options ? [false, true] : [false]) {
        test(`a ${isQuiet ? 'quiet ' : ''}stream is retried after a restart of ${what}`, async () => {
          const { system, database, restart } = await relayed(options, new Database(isQuiet));
          const subscription = new Client(system.dial(address)).subscribe(CODE);
          observe(subscription);
          await system.advance(1000);
          await restart(...restarted);
          assert.deepEqual([subscription.state, database.failures > 1], ['stale', true]);
          database.isDown = false;
          await system.advance(60_000);
          assert.equal(subscription.state, 'live');
        });
      }
    }

    test('a new subscriber and a caller are refused after a restart', async () => {
      const { system, restart } = await relayed(options);
      observe(new Client(system.dial(EDGE)).subscribe(CODE));
      await system.advance(1000);
      await restart(EDGE, CENTRE);
      const client = new Client(system.dial(EDGE));
      const seen = observe(client.subscribe(CODE, { params: 'other' }));
      const call = assert.rejects(client.request(CODE, { params: 'call' }), { code: 'HANDLER_FAILED' });
      await system.advance(100);
      await call;
      assert.deepEqual(seen, ['end HANDLER_FAILED']);
    });

    test('a subscriber that resumes a stream which is pending at an edge makes it retried', async () => {
      const { system, database } = await relayed(options);
      const params = 'resumed';
      await system.start(STANDBY, [{ code: CODE, ...options }]);
      await system.reload(EDGE, [{ code: CODE, providers: [relayTo(STANDBY)] }]);
      const start = { after: 0, epoch: Uint8Array.of(1, 2, 3) };
      const subscriptions = [];
      for (const each of [{ params }, { params, start }]) {
        subscriptions.push(new Client(system.dial(EDGE)).subscribe(CODE, each));
        observe(subscriptions.at(-1)!);
        await system.advance(1000);
      }
      database.isDown = true;
      database.provider().attach(system.dial(STANDBY));
      await system.advance(5000);
      assert.deepEqual(
        subscriptions.map(({ state }) => state),
        ['stale', 'stale'],
      );
    });

    test('a subscriber that resumes at an edge is not ended by a refusal that has crossed its request', async () => {
      const { system, database } = await relayed(options);
      const clients = [new Client(system.dial(EDGE)), new Client(system.dial(EDGE))];
      await system.advance(1000);
      database.isDown = true;
      const [link] = system.network.links(CENTRE);
      link!.peer!.pause();
      observe(clients[0]!.subscribe(CODE));
      await system.advance(10);
      assert.equal(database.failures, 1);
      const subscription = clients[1]!.subscribe(CODE, { start: { after: 0, epoch: Uint8Array.of(1, 2, 3) } });
      observe(subscription);
      await system.advance(10);
      link!.peer!.resume();
      await system.advance(1000);
      assert.equal(subscription.state, 'stale');
      database.isDown = false;
      await system.advance(60_000);
      assert.equal(subscription.state, 'live');
    });

    for (const how of ['handover', 'takeover']) {
      test(`a stream is retried after a ${how} by another node`, async () => {
        const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...options }] });
        await cluster.converge();
        const advance = (ms: number) => cluster.world.until(ms, 10, () => false);
        new Database().provider().attach(cluster.dial('a'));
        await advance(3000);
        const subscription = new Client(cluster.dial('b')).subscribe(CODE);
        observe(subscription);
        await advance(1000);
        assert.equal(subscription.state, 'live');
        const database = new Database();
        database.isDown = true;
        if (how === 'handover') cluster.stop(cluster.nodes.get('a')!);
        else cluster.nodes.get('a')!.process.kill();
        database.provider().attach(cluster.dial('c'));
        await advance(25_000);
        assert.deepEqual([subscription.state, database.failures > 1], ['stale', true]);
        database.isDown = false;
        await cluster.world.until(60_000, 10, () => subscription.state === 'live');
        assert.equal(subscription.state, 'live');
      });
    }
  });
}

test('a value and a table that subscribe again without a position are retried', async () => {
  for (const keep of ['last', 'lastPerKey']) {
    const { system, database, restart } = await relayed({ keep, retry: true });
    const client = new Client(system.dial(CENTRE));
    const table = keep === 'last' ? latestOf(client, CODE, undefined, {}) : client.table(CODE);
    table.on('error', () => {});
    await system.advance(1000);
    // The gap of the first restart makes a table discard its position.
    await restart(CENTRE);
    await restart(CENTRE);
    assert.equal(table.status, 'stale', keep);
    database.isDown = false;
    await system.advance(60_000);
    assert.equal(table.status, 'live', `${keep}: ${table.reason}`);
  }
});

test('an edge returns to its provider when the handler of a standby throws', async () => {
  const { system, database, connection } = await relayed({ serves: 'events' });
  await system.start(STANDBY, [{ code: CODE, serves: 'events' }]);
  await system.reload(EDGE, [{ code: CODE, providers: [relayTo(CENTRE), relayTo(STANDBY)] }]);
  const subscription = new Client(system.dial(EDGE)).subscribe(CODE);
  observe(subscription);
  await system.advance(1000);
  const standby = new Database();
  standby.isDown = true;
  standby.provider().attach(system.dial(STANDBY));
  const closed = connection.close();
  await system.advance(10_000);
  await closed;
  assert.deepEqual([subscription.state, standby.failures > 0], ['stale', true]);
  database.provider().attach(system.dial(CENTRE));
  await system.advance(20_000);
  assert.equal(subscription.state, 'live');
});
