import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Dispatcher } from '@trunkline/dispatcher';
import { type Subscription as Feed, Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { type Ring, RingHeap } from '../../../../dispatcher/dist/memory/ring-heap.js';
import { reportLoss } from '../../../../dispatcher/dist/streams/status/continuity.js';
import { ClusterSimulation } from '../../sim/cluster.js';
import fc from '../../support/fast-check.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, type Topology, topologyOf } from '../../support/topologies.js';

const RING = { keep: { ring: 1000 } };
const FIVE = { keep: { ring: 5 } };
const GAP = 'gap 0 history';
const TABLE = 8;
/** A response takes about 1% of this limit. */
const LIMIT = 1_048_000;
const bodyOf = (number: number) => String(number).padEnd(10_000);
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => String(from + index));
const content = (seen: string[]) => seen.filter((line) => line !== 'live').map((line) => line.trim());

/** Limits the memory of a dispatcher, in which only retained responses take any. */
async function limited(topology: Topology, { core: { memory }, registry }: Dispatcher) {
  const used = () => memory.retained.bytes - memory.retained.rings.nativeBytes;
  Reflect.set(memory, 'probe', { defaultLimit: LIMIT, used, resident: used, collectGarbage() {}, trimAllocator() {} });
  memory.setLimit();
  const feeds = await topology.provide();
  const streams = () => [...registry.streamsOf(TABLE), ...registry.streamsOf(CODE)];
  const lengths = () => streams().map(({ history, sequence }) => history!.countRetained(0, sequence));
  const send = async (feed: Feed, from: number, to: number) => {
    for (let number = from; number <= to; number++) {
      feed.respond(bodyOf(number), { key: String(number) });
      await topology.advance(10);
    }
    await topology.advance(200);
  };
  const open = async (count: number) => {
    const subscription = topology.client().subscribe(CODE, { params: feeds.length });
    const seen = observe(subscription);
    await topology.advance(300);
    const feed = feeds.at(-1)!;
    if (subscription.state === 'live') await send(feed, 1, count);
    return { subscription, seen, feed };
  };
  /** Returns what a new subscriber of the first stream receives. */
  const join = async (options = {}) => {
    const seen = observe(topology.client().subscribe(CODE, { params: 0, ...options }));
    await topology.advance(300);
    return content(seen);
  };
  return { ...topology, memory, feeds, streams, lengths, send, open, join };
}

async function single(options: object = RING) {
  const { system, ...topology } = await standalone(options);
  return { ...(await limited(topology, system.dispatchers.get(CENTRE)!)), system };
}

async function relay(options: object = RING) {
  const { system, ...centre } = await standalone(options);
  const edge = await system.start(EDGE, [{ code: CODE, ...options, providers: [relayTo(CENTRE)] }]);
  const topology = await limited({ ...centre, client: () => new Client(dial(system, EDGE)) }, edge);
  return { ...topology, origin: { client: centre.client, dispatcher: system.dispatchers.get(CENTRE)! } };
}

async function nonOwner(options: object = RING) {
  const cluster = new ClusterSimulation(1, { requests: 1, services: [{ code: CODE, ...options }] });
  await cluster.converge();
  const advance = async (ms: number) => void (await cluster.world.until(ms, 10, () => false));
  const topology = topologyOf(
    () => cluster.dial('a'),
    () => cluster.dial('b'),
    advance,
  );
  const origin = { client: () => new Client(cluster.dial('a')), dispatcher: cluster.nodes.get('a')!.dispatcher };
  return { ...(await limited(topology, cluster.nodes.get('b')!.dispatcher)), origin };
}

for (const [where, start] of [
  ['a dispatcher', single],
  ['a relay', relay],
  ['a non-owner node', nonOwner],
] as const) {
  test(`${where} shortens its largest ring only for a new stream, and tells a resuming subscriber`, async () => {
    const { open, lengths, streams, client, advance, memory } = await start();
    await open(10);
    const large = await open(83);
    assert.deepEqual([lengths(), memory.refusesStreams], [[10, 83], false]);
    assert.deepEqual(content((await open(1)).seen), ['1']);
    assert.deepEqual(lengths(), [10, 78, 1]);
    assert.deepEqual(content(large.seen), range(1, 83));
    const after = streams()[1]!.sequence - 81;
    const resumed = observe(client().subscribe(CODE, { params: 1, start: { after } }));
    await advance(500);
    assert.deepEqual(content(resumed), ['gap 3 history', ...range(6, 83)]);
  });

  for (const [limit, options] of [
    ['keep', FIVE],
    ['maxKept', { ...RING, limits: { maxKept: '54KiB' } }],
  ] as const) {
    test(`${where} reports a gap to new subscribers until a shortened ring has reached "${limit}"`, async () => {
      const { open, send, join, memory } = await start(options);
      const { feed, seen } = await open(7);
      assert.deepEqual(await join(), range(3, 7));
      memory.retained.rings.shorten(LIMIT);
      assert.deepEqual(await join(), [GAP, '7']);
      assert.deepEqual(await join({ start: 'live' }), []);
      await send(feed, 8, 10);
      assert.deepEqual(await join(), [GAP, ...range(7, 10)]);
      await send(feed, 11, 11);
      assert.deepEqual(await join(), range(7, 11));
      assert.deepEqual(content(seen), range(1, 11));
    });
  }
}

for (const [where, start] of [
  ['a relay', relay],
  ['a non-owner node', nonOwner],
] as const) {
  const shortenedUpstream = async () => {
    const topology = await start(FIVE);
    const { origin, advance, send, feeds } = topology;
    observe(origin.client().subscribe(CODE, { params: 0 }));
    await advance(300);
    await send(feeds[0]!, 1, 3);
    origin.dispatcher.core.memory.retained.rings.shorten(LIMIT);
    return { ...topology, feed: feeds[0]! };
  };

  test(`${where} that copies a shortened ring reports a gap until its copy is full`, async () => {
    const { join, send, feed } = await shortenedUpstream();
    assert.deepEqual(await join(), [GAP, '3']);
    assert.deepEqual(await join({ start: 'live' }), []);
    await send(feed, 4, 6);
    assert.deepEqual(await join(), [GAP, ...range(3, 6)]);
    // A relay cannot tell where in its first snapshot the events are missing.
    const first = where === 'a relay' ? 4 : 3;
    await send(feed, 7, first + 4);
    assert.deepEqual(await join(), range(first, first + 4));
  });

  test(`a shortened ring fails no call at ${where} or upstream`, async () => {
    const { client, origin, advance, feed, feeds } = await shortenedUpstream();
    const calls = Promise.all([client(), origin.client()].map((each) => each.request(CODE, { params: 0 })));
    await advance(300);
    feed.respond('4');
    feed.end();
    await advance(300);
    // Both calls share the next run.
    feeds[1]!.respond('5');
    feeds[1]!.end();
    await advance(300);
    assert.deepEqual(
      (await calls).map((answer) => answer.json()),
      [5, 5],
    );
  });
}

test('a ring stays shortened across a reload, unless it fills its new size', async () => {
  const { system, open, join, memory } = await single(FIVE);
  await open(3);
  memory.retained.rings.shorten(1);
  for (const [ring, gaps] of [
    [9, [GAP]],
    [2, []],
    [9, []],
  ] as const) {
    await system.reload(CENTRE, [{ code: CODE, keep: { ring } }]);
    assert.deepEqual(await join(), [...gaps, '2', '3']);
  }
});

test('no ring is shortened for a stream that is refused anyway', async () => {
  const { open, lengths, advance, memory } = await single();
  await open(2);
  // Growth that the budget has not reviewed yet counts too.
  memory.retained.add(LIMIT);
  memory.makeRoomForStream();
  memory.retained.add(-LIMIT);
  (await open(0)).feed.respond(new Uint8Array(0.91 * LIMIT));
  await advance(300);
  assert.deepEqual((await open(1)).seen, ['end LIMIT_EXCEEDED retryable']);
  assert.deepEqual(lengths(), [2, 1]);
});

test('a stream is refused only once the rings have too few old responses to make room', async () => {
  const { open, lengths, system } = await single();
  for (let count = 0; count < 92; count++) assert.deepEqual(content((await open(2)).seen), ['1', '2']);
  assert.deepEqual((await open(1)).seen, ['end LIMIT_EXCEEDED retryable']);
  assert.deepEqual(lengths(), [...Array(91).fill(1), 2]);
  assert.equal(system.warnings.filter((line) => line.startsWith('shortened the largest rings')).length, 1);
});

test('a lingering ring is shortened instead of closed', async () => {
  const { open, lengths } = await single({ ...RING, linger: '1h' });
  (await open(93)).subscription.close();
  await open(1);
  assert.deepEqual(lengths(), [88, 1]);
});

test('a small ring grows at the expense of a large one, and both grow when the limit is raised', async () => {
  const { open, lengths, send, memory } = await single();
  const [small, large] = [await open(1), await open(150)];
  await send(small.feed, 2, 30);
  const [kept, rest] = lengths();
  assert.ok(kept === 30 && rest! > 60 && rest! < 70, `${lengths()}`);
  memory.setLimit(2 * LIMIT);
  await send(large.feed, 151, 160);
  assert.deepEqual(lengths(), [30, rest! + 10]);
});

test('a table keeps all rows while a ring has old responses, also when a reload copies both', async () => {
  const { system, client, advance, open, send, lengths } = await single();
  const reload = (size: number) =>
    system.reload(CENTRE, [
      { code: CODE, keep: { ring: size } },
      { code: TABLE, keep: { lastPerKey: size } },
    ]);
  await reload(1000);
  const tables: Feed[] = [];
  const provider = new Provider();
  provider.attach(dial(system, CENTRE));
  provider.provide(TABLE, (feed) => void tables.push(feed));
  observe(client().subscribe(TABLE));
  await advance(300);
  await open(120);
  await send(tables[0]!, 1, 80);
  const before = lengths();
  assert.ok(before[0] === 80 && before[1]! > 10, `${before}`);
  await reload(2000);
  assert.deepEqual(lengths(), before);
});

test('a lowered limit shortens rings and ends no stream', async () => {
  const { open, lengths, memory, advance } = await single();
  for (const count of [40, 30, 5]) await open(count);
  memory.setLimit(LIMIT / 2);
  await advance(3000);
  assert.deepEqual(lengths(), [20, 20, 5]);
});

test('a stalled replay pins no evicted response, and has a gap before each hole and nowhere else', async () => {
  const { system, open, memory, advance, streams } = await single();
  await open(80);
  const reader = await system.peer(CENTRE, { receiveWindow: 65_536 });
  reader.consuming = false;
  reader.request(CODE, 1, { params: 0 });
  await advance(200);
  // The first step evicts only responses that have been read.
  for (const share of [0.02, 0.3, 0.3]) {
    memory.retained.rings.shorten(share * LIMIT);
    assert.equal(streams()[0]!.history!.heldBytes, 0);
    reader.resume();
    reader.consuming = false;
    await advance(200);
  }
  reader.resume();
  await advance(200);
  const seen = reader.received.filter(({ type, body }) => type === 'GAP' || body !== '');
  const numbers = seen.filter(({ type }) => type !== 'GAP').map(({ body }) => Number(body));
  const expected = numbers.flatMap((number, at) => (number === (numbers[at - 1] ?? 0) + 1 ? number : ['GAP', number]));
  assert.deepEqual(
    seen.map(({ type, body }) => Number(body) || type),
    expected,
  );
  assert.deepEqual([seen.length - numbers.length, numbers.at(-1)], [2, 80]);
});

test('responses that only a stalled replay holds yield before those of the ring', async () => {
  const { system, open, send, lengths, memory, advance, streams } = await single({ keep: { ring: 60 } });
  const { feed, subscription } = await open(60);
  const reader = await system.peer(CENTRE, { receiveWindow: 65_536 });
  reader.consuming = false;
  reader.request(CODE, 1, { params: 0 });
  await advance(200);
  await send(feed, 61, 120);
  assert.deepEqual(lengths(), [60]);
  assert.ok(streams()[0]!.history!.heldBytes < 0.4 * LIMIT);
  subscription.close();
  reader.cancel(1, CODE);
  await advance(60_000);
  const { bytes, rings } = memory.retained;
  assert.deepEqual([bytes, rings.oldBytes, rings.nativeBytes], [0, 0, 0]);
});

test('an eviction does not hide a later loss from a resuming subscriber', async () => {
  const { open, send, streams, client, advance } = await single({ keep: { ring: 3 } });
  const { feed } = await open(3);
  reportLoss(streams()[0]!, 2);
  await send(feed, 6, 6);
  const resumed = observe(client().subscribe(CODE, { params: 0, start: { after: 3 } }));
  await advance(300);
  assert.deepEqual(content(resumed), ['gap 2 history', '6']);
});

for (const [parts, expected] of [
  [3, [...range(1, 3), 'last', 'end COMPLETED']],
  [40, ['gap 0 history', '40', 'last', 'end SESSION_LOST retryable']],
] as const) {
  test(`a cached answer of ${parts} parts beside a shortened ring is whole or fails`, async () => {
    const { open, memory, client, advance } = await single({ ...RING, cache: '1m', deadline: '1h' });
    const { feed } = await open(parts);
    memory.retained.rings.shorten(LIMIT);
    const late = observe(client().subscribe(CODE, { params: 0 }));
    await advance(300);
    feed.respond('last', { final: true });
    await advance(300);
    assert.deepEqual(content(late), expected);
  });
}

test('the heap knows the largest ring and the total after any changes', async () => {
  const changes = fc.array(fc.tuple(fc.nat(20), fc.nat(8)), { minLength: 100 });
  await fc.assert(
    fc.property(changes, (list) => {
      const heap = new RingHeap();
      const rings = Array.from({ length: 21 }, (): Ring => ({ oldBytes: 0, heapIndex: 0, discardOldest() {} }));
      for (const [index, bytes] of list) {
        heap.update(rings[index]!, bytes);
        const sizes = rings.map(({ oldBytes }) => oldBytes);
        assert.equal(heap.largest?.oldBytes ?? 0, Math.max(...sizes));
        assert.equal(
          heap.oldBytes,
          sizes.reduce((sum, size) => sum + size),
        );
      }
    }),
  );
});
