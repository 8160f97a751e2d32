// A stream tries the other entries of `providers` when its own cannot serve it (docs/providers.md).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SendHandler } from '@trunkline/dispatcher';
import { payload, Type } from '@trunkline/proto/internal';
import type { Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import fc from '../../support/fast-check.js';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { record } from '../../support/memory-system.js';
import { A, B, C, EDGE, passive, start } from './three-entries.js';

for (const kind of ['relay', 'static'] as const) {
  for (const sendHandler of ['failover', 'roundRobin', 'hash']) {
    test(`${kind}, ${sendHandler}: every call reaches the only entry with a handler at once`, async () => {
      const { world, serve, call, runs } = await start(kind, { sendHandler });
      await serve(C, () => 'answer');
      const calls = [1, 2, 3, 4, 5, 6].map(call);
      await world.advance(50);
      for (const { outcome } of calls) assert.equal(outcome, 'answer');
      assert.equal(runs.length, 6);
    });
  }

  test(`${kind}: the send handler chooses among the remaining entries`, async () => {
    const [first, second] = [await start(kind, { sendHandler: 'hash' }), await start(kind)];
    await second.world.reload(EDGE, [{ code: 1, sendHandler: 'hash', providers: second.providers.slice(1) }]);
    const outcomes = [];
    for (const { world, serve, call } of [first, second]) {
      for (const address of [B, C]) await serve(address, () => address);
      outcomes.push(Array.from({ length: 30 }, (_, id) => call(id)));
      await world.advance(50);
    }
    assert.deepEqual(outcomes[0], outcomes[1]);
    assert.deepEqual(new Set(outcomes[0]!.map(({ outcome }) => outcome)), new Set([B, C]));
  });

  for (const [count, by] of [
    [2, 'ID'],
    [3, 'ID'],
    [2, 'index'],
    [3, 'index'],
  ] as const) {
    test(`${kind}: a send handler can pin a request to one of ${count} entries by ${by}`, async () => {
      const { world, serve, call, providers } = await start(kind);
      const pinned: SendHandler = {
        choose: (_, up) => (by === 'ID' ? up.filter(({ id }) => id.endsWith(A)) : [up[0]!]),
      };
      const services = [{ code: 1, sendHandler: 'pinned', providers: providers.slice(0, count) }];
      const configuration = configure(services, {
        listen: [EDGE],
        modules: { sendHandlers: { pinned: { path: './pinned.mjs' } } },
      });
      world.dispatchers.get(EDGE)!.reload(configuration, { ...noHandlers, send: new Map([['pinned', pinned]]) });
      await serve(B, () => 'other shard');
      const result = call();
      await world.advance(20_000);
      await serve(A, () => 'answer');
      assert.equal(result.outcome, 'answer');
    });
  }

  for (const address of [A, B, C]) {
    test(`${kind}: an unserved stream backs off, and finds a handler that appears at ${address}`, async () => {
      const { world, client, serve, runs, moves } = await start(kind);
      const subscription = client.subscribe(1);
      await world.advance(100_000);
      // Rounds of three moves begin after 0, 2 and 6 seconds and then every 8, plus jitter.
      assert.ok(moves() >= 36 && moves() <= 42, `${moves()} moves`);
      await serve(address);
      if (kind === 'relay' && address !== A) await world.advance(10_000);
      assert.equal(subscription.state, 'live');
      await world.advance(60_000);
      assert.deepEqual(runs, [address]);
    });
  }

  test(`${kind}: a slow call stays at its entry, even if it has waited for a handler there`, async () => {
    const { world, serve, call, runs } = await start(kind);
    const result = call();
    await world.advance(1950);
    let answer = (_: string) => {};
    await serve(A, () => new Promise((resolve) => (answer = resolve)));
    await serve(B, () => 'quick');
    await world.advance(90_000);
    answer('slow');
    await world.advance(10);
    assert.deepEqual([result.outcome, runs], ['slow', [A]]);
  });

  test(`${kind}: a stream whose source is unavailable stays at its entry`, async () => {
    const { world, client, serve, runs } = await start(kind);
    await serve(B, (run) => {
      run.respond(1);
      run.stale('database down');
    });
    const subscription = client.subscribe(1);
    await world.advance(50);
    for (const address of [A, C]) await serve(address);
    await world.advance(60_000);
    assert.deepEqual([subscription.state, runs], ['stale', [B]]);
  });

  test(`${kind}: a stream tries an entry as soon as that responds again`, async () => {
    const { world, client, serve } = await start(kind);
    const link = world.network.links(B)[0]!.peer!;
    await serve(B);
    link.pause();
    await world.advance(8000);
    const subscription = client.subscribe(1);
    await world.advance(40_000);
    assert.equal(subscription.state, 'pending');
    link.resume();
    await world.advance(50);
    assert.equal(subscription.state, 'live');
  });

  for (const isConnected of [false, true]) {
    test(`${kind}: a stream tries ${isConnected ? 'a connected' : 'a new'} entry that a reload adds`, async () => {
      const { world, client, serve, providers } = await start(kind);
      const others = isConnected ? [{ code: 2, providers }] : [];
      await serve(B);
      await world.reload(EDGE, [{ code: 1, providers: providers.slice(0, 1) }, ...others]);
      const subscription = client.subscribe(1);
      await world.advance(40_000);
      await world.reload(EDGE, [{ code: 1, providers }, ...others]);
      await world.advance(50);
      assert.equal(subscription.state, 'live');
    });
  }

  test(`${kind}: a stream stops searching when its last subscriber leaves`, async () => {
    const { world, client, serve, runs } = await start(kind);
    const subscription = client.subscribe(1);
    await world.advance(1000);
    subscription.close();
    await world.advance(10);
    await serve(B);
    await world.advance(60_000);
    assert.deepEqual(runs, []);
    for (const { registry } of world.dispatchers.values()) assert.equal(registry.streamCount, 0);
  });
}

test('a table backs off between stale central dispatchers, keeps its rows, and recovers at any of them', async () => {
  const keep = { keep: 'lastPerKey' };
  const { world, client, serve, moves } = await start('relay', keep, keep);
  const load = (key: string) => (run: Subscription) => {
    run.respond(1, { key });
    run.loaded();
  };
  const providers = [await serve(A, load('old')), await serve(B, load('old')), await serve(C, load('old'))];
  for (const address of [A, B, C]) new Client(world.dial(address)).table(1);
  const table = client.table(1);
  await world.advance(100);
  for (const { provider } of providers) void provider.close();
  await world.advance(60_000);
  assert.deepEqual([table.status, [...table.keys()]], ['stale', ['old']]);
  assert.ok(moves() <= 18, `${moves()} moves`);
  await serve(B, load('new'));
  await world.advance(10_000);
  assert.deepEqual([table.status, [...table.keys()]], ['live', ['new']]);
});

for (const keep of ['last', 'lastPerKey', { ring: 10 }]) {
  test(`with keep ${JSON.stringify(keep)}, the older state of another stale dispatcher is not delivered`, async () => {
    const { world, client, serve } = await start('relay', { keep }, { keep });
    const send = (text: string) => (run: Subscription) => void run.respond(text, { key: 'k' });
    const first = await serve(A, send('old'));
    new Client(world.dial(A)).subscribe(1);
    const seen = record(client.subscribe(1));
    const second = await serve(B, send('new'));
    void first.provider.close();
    await world.advance(5000);
    const last = typeof keep === 'string' ? ['new', 'live'] : ['new'];
    assert.deepEqual(seen.splice(0).slice(-last.length), last);
    void second.provider.close();
    await world.advance(60_000);
    await serve(B, send('newest'));
    const recovery = typeof keep === 'string' ? ['stale', 'newest', 'live'] : ['gap 0 history', 'live', 'newest'];
    assert.deepEqual(seen, ['stale', ...recovery]);
  });
}

test('a silent link loses no response if no other dispatcher has a provider', async () => {
  const keep = { keep: { ring: 10 } };
  const { world, client, serve, runs } = await start('relay', keep, keep);
  const link = world.network.links(A)[0]!;
  const handlers: Subscription[] = [];
  await serve(A, (run) => void handlers.push(run));
  const seen = record(client.subscribe(1));
  await world.advance(10);
  for (const end of [link, link.peer!]) end.pause();
  await world.advance(20_000);
  handlers[0]!.respond('missed');
  for (const end of [link, link.peer!]) end.resume();
  await world.advance(50);
  assert.deepEqual([seen, runs], [['live', 'stale', 'stale', 'missed', 'live'], [A]]);
});

test('a stream that has waited is left with one upstream subscription, whichever dispatcher fails or recovers', async () => {
  const events: [string, (system: Awaited<ReturnType<typeof start>>) => Promise<unknown>][] = [
    [A, ({ serve }) => serve(A)],
    [C, ({ world }) => world.kill(B)],
    [B, ({ world }) => world.kill(A)],
    [B, async () => {}],
  ];
  for (const [expected, event] of events) {
    const system = await start('relay');
    const { world, client, serve } = system;
    const { provider } = await serve(A);
    const slow: Subscription[] = [];
    await serve(B, (run) => new Promise(() => slow.push(run)));
    await serve(C);
    const subscription = client.subscribe(1);
    await world.advance(10);
    void provider.close();
    await world.advance(20_000);
    await event(system);
    await world.advance(50);
    slow[0]!.live();
    await world.advance(50);
    const [stream] = world.dispatchers.get(EDGE)!.registry.allStreams();
    const labels = stream!.upstreams.map(({ provider }) => provider.label);
    assert.deepEqual([subscription.state, labels, slow.length], ['live', [expected], 1]);
  }
});

for (const atEdge of [{}, { cache: '1m' }]) {
  test(`a call with ${JSON.stringify(atEdge)} is answered after passing a dispatcher with a stale stream`, async () => {
    const { world, serve, call } = await start('relay', atEdge);
    const { provider } = await serve(B);
    new Client(world.dial(B)).subscribe(1, { params: { id: 0 } });
    await world.advance(10);
    void provider.close();
    await world.advance(10);
    const result = call();
    await world.advance(5000);
    await serve(A, () => 'answer');
    assert.equal(result.outcome, 'answer');
  });
}

test('old and new streams leave a central dispatcher whose provider is unresponsive', async () => {
  const { world, client, serve } = await start('relay');
  const { link } = await serve(A);
  const old = client.subscribe(1);
  await world.advance(10);
  link.pause();
  await world.advance(15_000);
  await serve(B);
  const later = client.subscribe(1, { params: { id: 2 } });
  await world.advance(50);
  assert.equal(later.state, 'live');
  await world.advance(10_000);
  assert.equal(old.state, 'live');
});

test('a report of a missing provider passes through a chain at once', async () => {
  const { world, serve, call, providers } = await start('relay');
  await world.reload(EDGE, [{ code: 1, providers: providers.slice(0, 2) }]);
  await world.reload(A, [{ code: 1, providers: [relayTo(C)] }]);
  await serve(B, () => 'answer');
  const result = call();
  await world.advance(50);
  assert.equal(result.outcome, 'answer');
});

test('a dispatcher without the service, or in a loop, does not end a request that can wait elsewhere', async () => {
  const { world, serve, call } = await start('relay');
  await world.reload(B, [{ code: 2 }]);
  await world.reload(C, [{ code: 1, providers: [relayTo(EDGE)] }]);
  const result = call();
  await world.advance(20_000);
  await serve(A, () => 'answer');
  assert.equal(result.outcome, 'answer');
});

test('a dispatcher at its limit does not end a request that can wait elsewhere', async () => {
  const { world, serve, call } = await start('relay', {}, { limits: { maxStreams: 1 } });
  new Client(world.dial(B)).subscribe(1);
  await world.advance(10);
  const result = call();
  await world.advance(1000);
  await serve(A, () => 'answer');
  assert.equal(result.outcome, 'answer');
});

test('providers that accept a request and then report no handler cause no busy loop', async () => {
  const world = new MemoryRelays();
  await world.start(EDGE, [{ code: 1 }]);
  const providers = [await world.provider(EDGE, 1), await world.provider(EDGE, 1)];
  (await world.peer(EDGE)).request(1, 1);
  let requests = 0;
  for (let step = 0; step < 100; step++) {
    await world.advance(10);
    for (const provider of providers) {
      for (const request of provider.take('REQUEST')) {
        requests++;
        provider.answer(request);
        provider.answer(request, Type.REFUSED, payload.refused.encode({ code: 'NOT_PROVIDED', retryable: true }));
      }
    }
  }
  assert.equal(requests, 2);
});

test('after any failures of links and providers, a table is current and has one upstream subscription', async () => {
  const entry = fc.constantFrom(A, B, C);
  const event = fc.constantFrom('serve', 'serve', 'passive', 'leave', 'hang', 'subscribe', 'silence', 'cut', 'repair');
  const steps = fc.array(fc.tuple(event, entry, fc.constantFrom(0, 5, 2100, 7000)), { minLength: 6, maxLength: 20 });
  const property = fc.property(steps, entry, async (steps, last) => {
    const keep = { keep: 'lastPerKey' };
    const { world, client, serve } = await start('relay', keep, keep);
    world.runtime.latency = 1;
    const links = new Map([A, B, C].map((address) => [address, world.network.links(address)[0]!]));
    const served = new Map<string, Awaited<ReturnType<typeof serve>>>();
    const load = (key: string) => (run: Subscription) => {
      run.respond(1, { key });
      run.loaded();
    };
    const leave = (address: string) => {
      served.get(address)?.link?.resume();
      void served.get(address)?.provider.close();
    };
    const repair = (address: string) => {
      for (const link of world.network.links(address)) for (const end of [link, link.peer]) end?.resume();
      world.network.restore(address);
    };
    const table = client.table(1);
    const sizes = new Set<number>();
    table.on('status', (status) => status === 'live' && sizes.add(table.size));
    for (const [index, [event, address, pause]] of steps.entries()) {
      const link = links.get(address)!;
      if (event === 'serve' || event === 'passive' || event === 'leave') leave(address);
      if (event === 'passive') served.set(address, await serve(address, passive['reports an outage']));
      if (event === 'serve') served.set(address, await serve(address, load(`${index}`)));
      if (event === 'hang') served.get(address)?.link?.pause();
      if (event === 'subscribe') new Client(world.dial(address)).table(1);
      if (event === 'silence') for (const end of [link, link.peer]) end?.pause();
      if (event === 'cut') link.cut();
      if (event === 'repair') repair(address);
      await world.advance(pause);
    }
    for (const address of [A, B, C]) {
      repair(address);
      leave(address);
    }
    await world.advance(1000);
    await serve(last, load('last'));
    await world.advance(30_000);
    const [stream] = world.dispatchers.get(EDGE)!.registry.allStreams();
    assert.deepEqual([table.status, [...table.keys()], stream!.upstreams.length], ['live', ['last'], 1]);
    assert.deepEqual([[...sizes], [...world.errors.values()].flat()], [[1], []]);
  });
  await fc.assert(property, { numRuns: 40 });
});
