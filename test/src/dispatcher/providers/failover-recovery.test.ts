// What ends an outage after `failoverAfter` has moved a stream.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Handler, type ProvidedTable, Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { relayTo } from '../../support/memory-relays.js';
import {
  CENTRE,
  CODE,
  EDGE,
  observe,
  type StartTopology,
  standalone,
  topologies,
  topologyOf,
} from '../../support/topologies.js';

const VALUE = { keep: 'last', failoverAfter: '1s' };
const SILENCE = { staleAfter: '5s', failoverAfter: '1s' };
const sendsState: Handler = (request) => void request.respond(1, { key: 'k' });
const refuses: Handler = (request) => void request.refuse('REFUSED', 'unknown symbol');
const timesLive = (seen: string[]): number => seen.filter((line) => line === 'live').length;
const running = (...lists: Subscription[][]): Subscription => lists.flat().find(({ over }) => !over)!;

/** The options apply at an edge, and each provider connects to a central dispatcher of its own. */
const betweenRelays: StartTopology = async (options, retention = {}) => {
  const addresses = [CENTRE, 'tcp://127.0.0.1:7420'];
  const { system, advance } = await standalone(retention);
  await system.start(addresses[1]!, [{ code: CODE, ...retention }]);
  await system.start(EDGE, [{ code: CODE, ...options, providers: addresses.map((address) => relayTo(address)) }]);
  return topologyOf(
    () => system.dial(addresses.shift()!),
    () => system.dial(EDGE),
    advance,
  );
};

const starts: Record<string, Handler> = {
  'at once': sendsState,
  'after live()': (request) => {
    request.live();
    sendsState(request);
  },
  'after connecting': (request) => {
    request.stale('connecting');
    request.live();
    sendsState(request);
    request.loaded();
  },
};

for (const [where, start] of [...topologies, ['between relays', betweenRelays] as const]) {
  for (const keep of ['last', 'lastPerKey']) {
    for (const [how, handler] of Object.entries(starts)) {
      test(`a frozen feed with keep ${keep} whose state is sent ${how} is live once per provider ${where}`, async () => {
        const { provide, client, advance } = await start({ keep, ...SILENCE }, { keep });
        const [primary, standby] = [await provide(handler), await provide(handler)];
        const subscription = client().subscribe(CODE);
        const seen = observe(subscription);
        await advance(9000);
        assert.deepEqual([subscription.state, standby.length], ['live', 1]);
        await advance(3000);
        seen.length = 0;
        await advance(28_000);
        assert.deepEqual([subscription.state, timesLive(seen)], ['stale', 0]);
        assert.ok(primary.length > 1 && standby.length > 1);
        if (how === 'at once') running(primary, standby).respond(2, { key: 'k' });
        else running(primary, standby).live();
        await advance(200);
        assert.equal(subscription.state, 'live');
      });
    }
  }

  for (const end of ['respond', 'live'] as const) {
    test(`a value is stale for all readers until the standby calls ${end} ${where}`, async () => {
      const { provide, client, advance } = await start(VALUE, { keep: 'last' });
      const primary = await provide(sendsState);
      const standby = await provide((request) => void request.live());
      const early = client().subscribe(CODE);
      const seen = observe(early);
      const value = latestOf(client(), CODE, undefined, {});
      await advance(500);
      primary[0]!.stale('down');
      await advance(20_000);
      const late = client().subscribe(CODE, {}, () => {});
      await advance(500);
      const states = () => [early.state, late.state, value.status].join();
      assert.deepEqual([states(), timesLive(seen), primary.length, standby.length], ['stale,stale,stale', 1, 1, 1]);
      standby[0]![end](2);
      await advance(500);
      assert.equal(states(), 'live,live,live');
    });
  }

  test(`a standby's refusal returns the stream to the primary ${where}`, async () => {
    const { provide, client, advance } = await start(VALUE, { keep: 'last' });
    let isDown = true;
    const primary = await provide((request) => void (isDown ? request.stale('down') : request.respond(2)));
    const standby = await provide(refuses);
    const subscription = client().subscribe(CODE, {}, () => {});
    await advance(10_000);
    assert.deepEqual([subscription.state, standby.length > 0], ['stale', true]);
    isDown = false;
    primary.at(-1)!.respond(2);
    await advance(10_000);
    assert.equal(subscription.state, 'live');
  });
}

for (const [where, atEdge] of [
  ['only at', VALUE],
  ['at the edge and', SILENCE],
] as const) {
  for (const [keep, end] of [
    ['last', 'respond'],
    ['last', 'live'],
    ['lastPerKey', 'respond'],
    ['lastPerKey', 'live'],
  ] as const) {
    test(`a frozen feed with keep ${keep} and staleAfter ${where} two central dispatchers stays stale until ${end}`, async () => {
      const { provide, client, advance } = await betweenRelays({ ...atEdge, keep }, { keep, staleAfter: '5s' });
      const [primary, standby] = [await provide(sendsState), await provide(sendsState)];
      const subscription = client().subscribe(CODE);
      const seen = observe(subscription);
      await advance(9000);
      assert.equal(subscription.state, 'live');
      await advance(3000);
      seen.length = 0;
      await advance(28_000);
      assert.deepEqual([subscription.state, timesLive(seen)], ['stale', 0]);
      // Each run has the whole staleAfter, and then failoverAfter.
      assert.ok(standby.length > 1 && primary.length + standby.length <= 7);
      running(primary, standby)[end](2, { key: 'k' });
      await advance(200);
      assert.equal(subscription.state, 'live');
    });
  }
}

test('an edge is live with the initial state of a central dispatcher that it has left for a reported outage', async () => {
  const { provide, client, advance } = await betweenRelays(VALUE, { keep: 'last', staleAfter: '30s' });
  const providers = [await provide(sendsState), await provide(sendsState)];
  const subscription = client().subscribe(CODE, {}, () => {});
  await advance(500);
  for (const [run] of providers) {
    run!.stale('down');
    await advance(5000);
  }
  assert.deepEqual([subscription.state, providers[0]!.length], ['live', 2]);
});

for (const [how, central, handler] of [
  ['confirms the value at once', {}, (request) => void (request.stale('connecting') && request.live())],
  ['is declared there to send only changes', { loadWait: '0s' }, () => {}],
  ['has no retained state there', { keep: 'none' }, () => {}],
] as [string, object, Handler][]) {
  test(`an edge is live if the provider of the next central dispatcher ${how}`, async () => {
    const { provide, client, advance } = await betweenRelays(VALUE, { keep: 'last', ...central });
    const primary = await provide(sendsState);
    await provide(handler);
    const subscription = client().subscribe(CODE, {}, () => {});
    await advance(500);
    primary[0]!.stale('down');
    await advance(1500);
    assert.deepEqual([subscription.state, primary[0]!.over], ['live', true]);
  });
}

test('a value stays stale if its provider disconnects during an outage, before failoverAfter', async () => {
  const { system, provide, client, advance } = await standalone({ ...VALUE, failoverAfter: '5s' });
  const primary = new Provider();
  primary.attach(system.dial(CENTRE));
  primary.provide(CODE, (request) => void (request.respond(1) && request.stale('down')));
  await advance(500);
  const standby = await provide();
  const subscription = client().subscribe(CODE, {}, () => {});
  await advance(500);
  void primary.close();
  await advance(10_000);
  assert.equal(subscription.state, 'stale');
  standby[0]!.respond(2);
  await advance(100);
  assert.equal(subscription.state, 'live');
});

/** Subscribes at one dispatcher whose primary has sent its state, with a standby that only accepts. */
async function pair(options: object, handler: Handler = () => {}) {
  const topology = await standalone(options);
  const [primary, standby] = [await topology.provide(sendsState), await topology.provide(handler)];
  const subscription = topology.client().subscribe(CODE);
  const seen = observe(subscription);
  await topology.advance(100);
  const until = async (isDone: () => boolean) => {
    for (let step = 0; step < 600 && !isDone(); step++) await topology.advance(100);
    assert.ok(isDone());
  };
  return { ...topology, until, primary, standby, subscription, seen };
}

test('a frozen declared table stays stale until its rows are stated again', async () => {
  const { system, advance, client } = await standalone({ keep: 'lastPerKey', ...SILENCE });
  const runs: ProvidedTable[] = [];
  for (const provider of [new Provider(), new Provider()]) {
    provider.attach(system.dial(CENTRE));
    provider.provideTable(CODE, (rows) => {
      runs.push(rows);
      return rows.replace([['k', 1]]);
    });
  }
  await advance(1000);
  const table = client().table(CODE);
  const seen: string[] = [];
  table.on('status', (status) => seen.push(status));
  await advance(62_000);
  assert.deepEqual([timesLive(seen), table.status], [2, 'stale']);
  runs.at(-1)!.stale('reconnecting');
  await runs.at(-1)!.replace([['k', 1]]);
  await advance(100);
  assert.equal(table.status, 'live');
});

test('a silent primary is not live again when its standby reports an outage', async () => {
  const { advance, standby, seen, primary } = await pair({ ...VALUE, ...SILENCE }, sendsState);
  await advance(8500);
  standby[0]!.stale('down');
  await advance(3000);
  assert.deepEqual([primary.length, timesLive(seen)], [2, 2]);
});

test('a provider that reported its outage is live with its initial state, however long that took', async () => {
  const { until, primary, subscription } = await pair(
    { ...VALUE, staleAfter: '5s', failoverAfter: '10s' },
    (request) => void request.stale('down'),
  );
  primary[0]!.stale('down');
  await until(() => primary.length === 2);
  assert.equal(subscription.state, 'live');
});

test('a provider that went silent has the whole staleAfter after a late initial state', async () => {
  const { advance, until, standby, subscription } = await pair({ ...VALUE, ...SILENCE });
  await until(() => standby.length === 2);
  await advance(4500);
  standby[1]!.respond(1);
  await advance(4500);
  assert.equal(subscription.state, 'stale');
  standby[1]!.respond(2);
  await advance(100);
  assert.equal(subscription.state, 'live');
});

for (const options of [{ keep: { ring: 5 } }, { keep: 'last', loadWait: '0s' }]) {
  test(`with ${JSON.stringify(options)}, acceptance ends an outage and the first response ends a silence`, async () => {
    const { advance, until, primary, subscription } = await pair({ ...SILENCE, ...options });
    primary[0]!.stale('down');
    await advance(1500);
    assert.equal(subscription.state, 'live');
    await until(() => primary.length === 3);
    assert.equal(subscription.state, 'live');
  });
}

test("a subscriber of a table's rows is stale until the standby has completed the table", async () => {
  const { advance, primary, standby, subscription } = await pair({ ...VALUE, keep: 'lastPerKey' }, (request) => {
    request.live();
    return new Promise(() => {});
  });
  primary[0]!.stale('down');
  await advance(10_000);
  standby[0]!.respond(1, { key: 'k' });
  await advance(100);
  assert.equal(subscription.state, 'stale');
  standby[0]!.loaded();
  await advance(100);
  assert.equal(subscription.state, 'live');
});

for (const hasResponded of [false, true]) {
  test(`a late refusal ${hasResponded ? 'ends the stream after' : 'is retried before'} the standby's first response`, async () => {
    const { advance, primary, standby, subscription } = await pair(VALUE, hasResponded ? sendsState : undefined);
    primary[0]!.stale('down');
    await advance(20_000);
    standby[0]!.end({ code: 'REFUSED', message: 'unknown symbol' });
    await advance(3000);
    assert.equal(subscription.state, hasResponded ? 'ended' : 'live');
  });
}

test('a refusal ends a call at once, and a stream once the primary refuses too', async () => {
  const { provide, client, advance } = await standalone(VALUE);
  const primary = await provide((request) => (primary.length <= 2 ? void request.stale('down') : refuses(request)));
  await provide(refuses);
  const seen = observe(client().subscribe(CODE));
  const call = assert.rejects(client().request(CODE, { params: 'call' }), { code: 'REFUSED' });
  await advance(1500);
  await call;
  await advance(3000);
  assert.deepEqual([seen.at(-1), primary.length], ['end REFUSED', 3]);
});

test('every move is counted, and a service logs one line per provider and minute', async () => {
  const { provide, client, advance, system } = await standalone(VALUE);
  const primary = await provide(sendsState);
  await provide(sendsState);
  const reader = client();
  for (let params = 0; params < 20; params++) reader.subscribe(CODE, { params }, () => {});
  await advance(500);
  const { totals } = [...system.dispatchers.get(CENTRE)!.registry.allStreams()][0]!.service;
  const counts = () => [totals.failovers, system.warnings.filter((line) => line.includes('fails over')).length];
  for (const request of primary.slice(1)) request.stale('the licence has expired');
  await advance(62_000);
  assert.deepEqual(counts(), [19, 1]);
  primary[0]!.stale('the licence has expired');
  await advance(2000);
  assert.deepEqual(counts(), [20, 2]);
});

for (const [options, count] of [
  [{ failoverAfter: '1s', loadWait: '0s' }, 1],
  [{ failoverAfter: '1s' }, 0],
  [{ loadWait: '0s' }, 0],
] as const) {
  test(`declared tables with ${JSON.stringify(options)} cause ${count} warnings about loadWait`, async () => {
    const { system, advance, client } = await standalone({ keep: 'lastPerKey', ...options });
    const provider = new Provider();
    provider.attach(system.dial(CENTRE));
    provider.provideTable(CODE, (rows) => rows.replace([]));
    for (const params of [1, 2]) client().table(CODE, { params });
    await advance(3000);
    assert.equal(system.warnings.filter((line) => line.includes('loadWait')).length, count);
  });
}

for (const wasRunning of [false, true]) {
  for (const responds of [false, true]) {
    test(`an edge ${responds ? 'does not warn of a standby that serves' : 'warns once of a standby that only accepts'} ${wasRunning ? 'running' : 'new'} streams`, async () => {
      const other = 'tcp://127.0.0.1:7420';
      const { system, advance } = await standalone({});
      await system.start(other, [{ code: CODE }]);
      await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE), relayTo(other)] }]);
      const [primary, standby] = [new Provider(), new Provider()];
      primary.attach(system.dial(CENTRE));
      standby.attach(system.dial(other));
      if (wasRunning) primary.provide(CODE, sendsState);
      standby.provide(CODE, responds ? sendsState : () => {});
      await advance(1000);
      for (const params of [1, 2]) new Client(system.dial(EDGE)).subscribe(CODE, { params }, () => {});
      await advance(1000);
      void primary.close();
      await advance(30_000);
      assert.equal(system.warnings.filter((line) => line.includes('has not responded')).length, responds ? 0 : 1);
    });
  }
}
