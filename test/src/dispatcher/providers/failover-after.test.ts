import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Handler, Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { noHandlers } from '../../support/memory-dispatcher.js';
import { relayTo } from '../../support/memory-relays.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CENTRE, CODE, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const OPTIONS = { failoverAfter: '3s' };
const down: Handler = (request) => void request.stale('down');
const works: Handler = (request) => void request.respond('value');
const hangs: Handler = () => new Promise(() => {});

/** Subscribes at one dispatcher that has a provider for each handler. */
async function subscribed(options: object, ...handlers: Handler[]) {
  const topology = await standalone(options);
  const requests: Awaited<ReturnType<typeof topology.provide>>[] = [];
  for (const handler of handlers) requests.push(await topology.provide(handler));
  const subscription = topology.client().subscribe(CODE);
  const seen = observe(subscription);
  await topology.advance(100);
  return { ...topology, subscription, seen, requests, counts: () => requests.map(({ length }) => length) };
}

for (const [where, start] of topologies) {
  test(`a standby takes over a stream and a call from a stale primary ${where}`, async () => {
    const { provide, client, advance } = await start(OPTIONS);
    const primary = await provide(down);
    const standby = await provide((request) => (request.params === 'call' ? 'result' : works(request)));
    const seen = observe(client().subscribe(CODE));
    const call = client().request(CODE, { params: 'call' });
    await advance(2500);
    assert.equal(standby.length, 0);
    await advance(2500);
    assert.deepEqual(seen, ['stale: down', 'gap 0 history', 'live', 'value']);
    assert.equal((await call).text(), 'result');
    await advance(15_000);
    assert.deepEqual(
      primary.map(({ over }) => over),
      [true, true],
    );
  });
}

for (const sendHandler of ['failover', 'roundRobin', 'hash']) {
  for (const isAccepted of [false, true]) {
    test(`attempts back off with ${sendHandler} while all providers are stale${isAccepted ? ' after accepting' : ''}`, async () => {
      let isDown = true;
      const handler: Handler = (request) => {
        if (isAccepted) request.live();
        return (isDown ? down : works)(request);
      };
      const { advance, counts, subscription } = await subscribed(
        { failoverAfter: '10ms', sendHandler },
        handler,
        handler,
      );
      await advance(60_000);
      for (const count of counts()) assert.ok(count >= 4 && count <= 6, `${count} attempts`);
      isDown = false;
      await advance(10_000);
      assert.equal(subscription.state, 'live');
    });
  }
}

test('a stream stays with a provider that recovers in time, and each outage has the whole time', async () => {
  const { advance, counts, requests } = await subscribed(OPTIONS, works, works);
  for (let outage = 0; outage < 3; outage++) {
    requests[0]![0]!.stale('down');
    await advance(2000);
    requests[0]![0]!.live();
  }
  await advance(20_000);
  assert.deepEqual(counts(), [1, 0]);
});

test('a changing reason does not postpone the failover', async () => {
  const { advance, counts, requests } = await subscribed(OPTIONS, down, works);
  await advance(2000);
  requests[0]![0]!.stale('still down');
  await advance(1500);
  assert.deepEqual(counts(), [1, 1]);
});

test('a single provider keeps its stream until a standby connects', async () => {
  const { advance, counts, provide, seen } = await subscribed(OPTIONS, down);
  await advance(60_000);
  assert.deepEqual(counts(), [1]);
  await provide(works);
  assert.deepEqual(seen, ['stale: down', 'gap 0 history', 'live', 'value']);
});

test('the send handler all keeps every subscription', async () => {
  const { advance, counts } = await subscribed({ ...OPTIONS, sendHandler: 'all' }, down, down);
  await advance(30_000);
  assert.deepEqual(counts(), [1, 1]);
});

test('a reload adds and removes the option for streams that are already stale', async () => {
  const { advance, counts, system } = await subscribed({}, down, down);
  await advance(30_000);
  assert.deepEqual(counts(), [1, 0]);
  await system.reload(CENTRE, [{ code: CODE, ...OPTIONS }]);
  await advance(4000);
  assert.deepEqual(counts(), [1, 1]);
  await system.reload(CENTRE, [{ code: CODE }]);
  await advance(30_000);
  assert.deepEqual(counts(), [1, 1]);
});

for (const [how, handler] of [
  ['send nothing', () => {}],
  ['send one response', works],
] as const) {
  test(`providers that ${how} each get the whole staleAfter, in turn`, async () => {
    const { advance, counts } = await subscribed({ ...OPTIONS, staleAfter: '10s' }, handler, handler, works);
    await advance(25_000);
    assert.deepEqual(counts(), [1, 1, 0]);
    await advance(2000);
    assert.deepEqual(counts(), [1, 1, 1]);
  });
}

test('a standby that hangs is left, and gets more time in the next round', async () => {
  const { advance, requests, counts } = await subscribed(OPTIONS, down, hangs);
  await advance(20_000);
  assert.deepEqual(counts(), [2, 1]);
  await advance(30_000);
  assert.deepEqual(
    requests[1]!.map(({ over }) => over),
    [true, false],
  );
});

test('an unanswered request stays at its first provider', async () => {
  const { advance, counts } = await subscribed(OPTIONS, hangs, works);
  await advance(60_000);
  assert.deepEqual(counts(), [1, 0]);
});

test('a standby that throws neither ends the stream nor keeps it from a third provider', async () => {
  const { advance, subscription } = await subscribed(OPTIONS, down, () => Promise.reject(new Error('down')), works);
  await advance(10_000);
  assert.equal(subscription.state, 'live');
});

test('a pending request returns from a hung standby to a static primary that has gained its handler', async () => {
  const providers = ['tcp://127.0.0.1:7501', 'tcp://127.0.0.1:7502'];
  const { system, client, advance } = await standalone({ ...OPTIONS, providers });
  const bound = [new Provider(), new Provider()];
  for (const [index, each] of bound.entries())
    await system.network.listen(providers[index]!, each.host(system.runtime.context()));
  bound[1]!.provide(CODE, hangs);
  await advance(5000);
  const seen = observe(client().subscribe(CODE));
  await advance(1000);
  bound[0]!.provide(CODE, works);
  await advance(13_000);
  assert.deepEqual(seen, ['live', 'value']);
});

test('a send handler that declines the standby keeps the stream at its provider', async () => {
  let pinned: unknown;
  const choose = <View>(_: unknown, up: readonly View[]) => {
    pinned ??= up[0];
    return up.filter((each) => each === pinned);
  };
  const system = await MemorySystem.start(
    [{ code: CODE, ...OPTIONS, sendHandler: 'pin' }],
    { modules: { sendHandlers: { pin: { path: './pin.mjs' } } } },
    { ...noHandlers, send: new Map([['pin', { choose }]]) },
  );
  for (const handler of [down, works]) system.provider().provide(CODE, handler);
  await system.advance(1000);
  const seen = observe(system.client().subscribe(CODE));
  await system.advance(30_000);
  assert.deepEqual(seen, ['stale: down']);
});

test('an edge moves a table to the central dispatcher whose provider works', async () => {
  const other = 'tcp://127.0.0.1:7420';
  const service = { code: CODE, keep: 'lastPerKey' };
  const { system, advance } = await standalone(service);
  await system.start(other, [service]);
  await system.start(EDGE, [{ ...service, ...OPTIONS, providers: [relayTo(CENTRE), relayTo(other)] }]);
  let fail = () => {};
  for (const address of [CENTRE, other]) {
    const provider = new Provider();
    provider.attach(system.dial(address));
    provider.provideTable(CODE, (rows) => {
      fail = () => rows.stale('down');
      return rows.replace([[address, 1]]);
    });
  }
  await advance(1000);
  const table = new Client(system.dial(EDGE)).table(CODE);
  await advance(1000);
  const liveWith = new Set<string>();
  table.on('status', (status) => status === 'live' && liveWith.add([...table.keys()].join()));
  fail();
  await advance(8000);
  assert.deepEqual([table.status, ...liveWith], ['live', other]);
});

for (const otherHas of ['no provider', 'an older stale value', 'a hung provider']) {
  test(`an edge keeps its subscription while the other central dispatcher has ${otherHas}`, async () => {
    const other = 'tcp://127.0.0.1:7420';
    const service = { code: CODE, keep: 'last', ...OPTIONS };
    const { system, advance, provide } = await standalone(service);
    await system.start(other, [service]);
    await system.start(EDGE, [{ ...service, providers: [relayTo(CENTRE), relayTo(other)] }]);
    const provider = new Provider();
    provider.attach(system.dial(other));
    const outdated: Handler = (request) => {
      request.respond('older');
      request.stale('down too');
    };
    if (otherHas !== 'no provider') provider.provide(CODE, otherHas === 'a hung provider' ? hangs : outdated);
    new Client(system.dial(other)).subscribe(CODE);
    const requests = await provide(down);
    const seen = observe(new Client(system.dial(EDGE)).subscribe(CODE));
    await advance(60_000);
    requests[0]!.respond('value');
    await advance(100);
    assert.deepEqual(seen, ['stale: down', 'live', 'value']);
    assert.deepEqual(
      [...system.dispatchers.get(EDGE)!.statics.all()].map(({ load }) => load),
      [1, 0],
    );
    requests[0]!.stale('down');
    await advance(30_000);
    void provider.close();
    await advance(5000);
    const healthy = new Provider();
    healthy.attach(system.dial(other));
    healthy.provide(CODE, (request) => void request.respond('other'));
    await advance(11_000);
    assert.deepEqual(seen.slice(-2), ['other', 'live']);
  });
}
