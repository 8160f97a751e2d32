import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { record } from '../../support/memory-system.js';
import { documentOf, startPages } from './pages.js';

type World = Awaited<ReturnType<typeof startPages>>;

const TEXT = documentOf(0).text;
const version = (value: unknown) => (value as { version: number } | undefined)?.version ?? 0;

/** Ways to follow the current value. Each returns a function that reads the version and the status. */
const readers = {
  'a table': (client: Client) => {
    const table = client.table(1);
    return () => [version(table.get('')), table.status] as const;
  },
  'the delivery mode latest': (client: Client) => {
    let shown = 0;
    const subscription = client.subscribe(1, { return: 'latest' }, (message) => {
      shown = version(message.json());
    });
    return () => [shown, subscription.state] as const;
  },
};

/** Sends a version of a 200 kB document every second, and returns the largest lag of the last 20 seconds. */
async function lagOf(world: World, read: () => readonly [number, string], status = 'live') {
  let lag = 0;
  await world.system.advance(200);
  for (let next = 1; next <= 60; next++) {
    world.respond({ version: next, text: TEXT });
    await world.system.advance(1000);
    if (next <= 40) continue;
    lag = Math.max(lag, next - read()[0]);
    assert.equal(read()[1], status);
  }
  return lag;
}

for (const [name, follow] of Object.entries(readers)) {
  for (const [speed, delta, limit] of [
    [100_000, false, 4],
    [25_000, false, 16],
    [25_000, true, 0],
  ] as const) {
    test(`${name} on ${speed / 125} kbit/s${delta ? ' with deltas' : ''} is at most ${limit} versions behind`, async () => {
      const world = await startPages({ keep: 'lastPerKey', delta });
      const lag = await lagOf(world, follow((await world.page(speed)).client), limit > 5 ? 'stale' : 'live');
      assert.ok(lag <= limit, `${lag} versions behind`);
    });
  }
}

test('a link that becomes slow is not filled according to its earlier speed', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client, link } = await world.page(1e9);
  const read = readers['a table'](client);
  assert.equal(await lagOf(world, read), 0);
  link.bytesPerSecond = 100_000;
  for (let next = 61; next < 90; next++) {
    world.respond({ version: next, text: TEXT });
    await world.system.advance(1000);
    assert.ok(next - read()[0] <= 5, `version ${read()[0]} of ${next}`);
  }
});

test('a subscriber of every message is stale while it is behind, loses nothing, and does not delay a table', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client } = await world.page(20_000);
  const subscription = client.subscribe(1, { overflow: 'disconnect' });
  const events = record(subscription);
  const read = () => version(table.get('count'));
  const table = client.table(1, undefined, { filter: 'key == "count"' });
  await world.system.advance(200);
  for (let next = 1; next <= 200; next++) {
    world.respond(TEXT.slice(0, 5000), { key: 'text' });
    world.respond({ version: next }, { key: 'count' });
    await world.system.advance(100);
    assert.ok(next - read() <= 60, `version ${read()} of ${next}`);
  }
  assert.deepEqual([subscription.state, table.status], ['stale', 'live']);
  const second = client.subscribe(1, { start: 'live' }, () => {});
  world.upstream().stale('the source is down');
  await world.system.advance(1000);
  world.upstream().live();
  await world.system.advance(60_000);
  assert.deepEqual([subscription.state, second.state], ['live', 'live']);
  assert.equal(events.filter((event) => event.length > 10).length, 400);
  assert.deepEqual(new Set(events.filter((event) => event.length <= 10)), new Set(['live', 'stale']));
});

test('a stream that is stale stays so when its subscriber catches up', async () => {
  const world = await startPages({});
  const subscription = (await world.page(20_000)).client.subscribe(1, {}, () => {});
  const reasons: string[] = [];
  subscription.on('status', ({ state, reason }) => reasons.push(`${state} ${reason}`));
  await world.system.advance(200);
  for (let count = 0; count < 80; count++) {
    world.respond(TEXT.slice(0, 5000));
    await world.system.settle();
  }
  world.upstream().stale('the source is down');
  await world.system.advance(30_000);
  assert.deepEqual(reasons, [
    'live ',
    'stale the client is more than 5 seconds behind the stream',
    'stale the source is down',
  ]);
});

test('a key that changes all the time is sent, although other keys keep the link busy', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const table = (await world.page(20_000)).client.table(1);
  await world.system.advance(200);
  for (let next = 1; next <= 1500; next++) {
    world.respond({ text: TEXT.slice(0, 1000) }, { key: `row ${Math.imul(next, 0x9e3779b1) >>> 27}` });
    world.respond({ version: next }, { key: 'total' });
    await world.system.advance(10);
  }
  assert.ok(version(table.get('total')) > 1000, `version ${version(table.get('total'))} of 1500`);
  assert.equal(table.status, 'live');
});

test('a table whose changes need more than five seconds on the link is stale until it has caught up', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const table = (await world.page(20_000)).client.table(1);
  await world.system.advance(200);
  for (let key = 0; key < 400; key++) {
    world.respond({ text: TEXT.slice(0, 1000) }, { key: `${key}` });
    await world.system.settle();
  }
  await world.system.advance(10_000);
  assert.equal(table.status, 'stale');
  await world.system.advance(20_000);
  assert.deepEqual([table.status, table.size], ['live', 400]);
});

test('a fast link with a long round trip reaches its speed, and a burst of window plus outbox is not lost', async () => {
  const world = await startPages({});
  const { client } = await world.page(10_000_000);
  let count = 0;
  const subscription = client.subscribe(1, {}, () => void count++);
  const events = record(subscription);
  await world.system.advance(200);
  world.runtime.latency = 50;
  for (let sent = 0; sent < 750; sent++) {
    world.respond(TEXT.slice(0, 10_000));
    await world.system.settle();
  }
  await world.system.advance(1300);
  assert.equal(count, 750);
  assert.deepEqual(
    events.filter((event) => event.length < 100),
    ['live'],
  );
});

test('a service that does not allow or prefer conflation keeps its overflow policy for tables', async () => {
  for (const [overflow, expected] of [
    [['dropOldest', 'latest'], 'latest'],
    [['dropOldest'], 'dropOldest'],
    [['block', 'latest'], 'block'],
  ]) {
    const world = await startPages({ keep: 'lastPerKey', overflow });
    (await world.page()).client.table(1);
    world.system.client().table(1);
    await world.system.settle();
    const policies = world.system.server.sessions.flatMap(({ requests }) => [...requests.values()]);
    assert.deepEqual(
      policies.map((member) => member.overflow),
      [expected, overflow![0]],
    );
  }
});

test('a queue consumer continues when the backlog of its session has been sent', async () => {
  const world = await startPages({}, {}, [{ code: 2, kind: 'queue', storage: 'memory' }]);
  const { client } = await world.page(20_000);
  client.subscribe(1, {}, () => {});
  const jobs: unknown[] = [];
  client.consume(2, { group: 'workers' }, (message) => void jobs.push(message.json()));
  await world.system.advance(200);
  for (let count = 0; count < 30; count++) {
    world.respond(TEXT.slice(0, 5000));
    await world.system.settle();
  }
  void world.provider.publish(2, { job: 1 });
  await world.system.advance(10_000);
  assert.deepEqual(jobs, [{ job: 1 }]);
});

test('a small table stays current while the same page loads a large one', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client } = await world.page(30_000);
  const small = client.table(1, undefined, { filter: 'key == "count"' });
  const large = client.table(1, undefined, { filter: 'key != "count"' });
  await world.system.advance(200);
  for (let key = 0; key < 1000; key++) world.respond({ text: TEXT.slice(0, 1000) }, { key: `${key}` });
  for (let next = 1; next <= 45; next++) {
    world.respond({ version: next }, { key: 'count' });
    await world.system.advance(1000);
    assert.ok(next - version(small.get('count')) <= 3, `version ${version(small.get('count'))} of ${next}`);
  }
  assert.deepEqual([large.status, large.size], ['live', 1000]);
});

test('subscriptions are stale while one value takes more than five seconds to arrive', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client } = await world.page(20_000, { livenessFactor: 3 });
  Object.assign(client.connection.session!.link, { partSilence: () => 0 });
  const small = client.table(1, undefined, { filter: 'key == "count"' });
  client.table(1, undefined, { filter: 'key != "count"' });
  await world.system.advance(200);
  world.respond({ text: TEXT }, { key: 'large' });
  const seen: string[] = [];
  for (let next = 1; next <= 14; next++) {
    world.respond({ version: next }, { key: 'count' });
    await world.system.advance(1000);
    if (next - version(small.get('count')) > 5) assert.equal(small.status, 'stale');
    seen.push(small.status);
  }
  assert.deepEqual([seen[2], seen[7], seen[13]], ['live', 'stale', 'live']);
});

test('a round trip of more than a second does not limit the throughput', async () => {
  const world = await startPages({});
  world.runtime.latency = 700;
  const { client } = await world.page(1_000_000);
  let count = 0;
  client.subscribe(1, {}, () => void count++);
  await world.system.advance(5000);
  for (let sent = 0; sent < 600; sent++) {
    world.respond(TEXT.slice(0, 10_000));
    await world.system.advance(50);
  }
  await world.system.advance(2000);
  assert.equal(count, 600);
});

/** Sends a numbered row of `bytes` four times a second. Returns the table's largest lag while it was live, in seconds. */
function counter(world: World, client: Client, bytes: number) {
  const table = client.table(1, undefined, { filter: 'key == "count"' });
  let sent = 0;
  const run = async (seconds: number) => {
    let lag = 0;
    for (let step = 0; step < seconds * 4; step++) {
      world.respond({ version: ++sent, text: TEXT.slice(0, bytes) }, { key: 'count' });
      await world.system.advance(250);
      if (table.status === 'live') lag = Math.max(lag, sent - version(table.get('count')));
    }
    return lag / 4;
  };
  return { table, run };
}

async function sendRows(world: World, count: number): Promise<void> {
  for (let key = 0; key < count; key++) world.respond({ text: TEXT.slice(0, 1000) }, { key: `${key}` });
  await world.system.settle();
}

for (const [pause, limit, what] of [
  [0, 10, 'is stale while a burst for the earlier speed is in transit'],
  [5, 4, 'stays current, because the earlier speed is soon forgotten'],
] as const) {
  test(`after a link has become slow, a small table ${what}`, async () => {
    const world = await startPages({ keep: 'lastPerKey' });
    const { client, link } = await world.page(2_000_000, { livenessFactor: 3 });
    Object.assign(client.connection.session!.link, { partSilence: () => 0 });
    const { table, run } = counter(world, client, 10);
    client.table(1, undefined, { filter: 'key != "count"' });
    await world.system.advance(200);
    await sendRows(world, 1000);
    await run(1);
    link.bytesPerSecond = 20_000;
    await run(pause);
    const states = new Set<string>();
    table.on('status', (status) => states.add(status));
    await sendRows(world, 1000);
    const lag = await run(70);
    assert.ok(lag <= limit, `live although ${lag} s behind`);
    assert.deepEqual([states.has('stale'), table.status], [pause === 0, 'live']);
  });
}

test('a table is stale while the answers of its client do not arrive', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client, link } = await world.page(1_000_000);
  const { table, run } = counter(world, client, 5000);
  await world.system.advance(200);
  await run(2);
  link.peer!.pause();
  const lag = await run(20);
  assert.ok(lag <= 6, `live although ${lag} s behind`);
  assert.equal(table.status, 'stale');
  link.peer!.resume();
  await run(1);
  assert.equal(table.status, 'live');
});

test('a table stays live and current while its client uploads a large message', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client, link } = await world.page(1_000_000);
  const { table, run } = counter(world, client, 5000);
  await world.system.advance(200);
  await run(2);
  const states: string[] = [];
  table.on('status', (status) => states.push(status));
  link.peer!.pause();
  Object.assign(link, { partSilence: () => 0 });
  assert.ok((await run(30)) <= 1);
  link.peer!.resume();
  assert.ok((await run(10)) <= 1);
  assert.deepEqual(states, []);
});

test('a round trip that grows during the session does not limit the throughput', async () => {
  const world = await startPages({});
  world.runtime.latency = 20;
  const { client } = await world.page(1_000_000);
  let count = 0;
  const subscription = client.subscribe(1, {}, () => void count++);
  await world.system.advance(500);
  for (let sent = 0; sent < 400; sent++) {
    if (sent === 30) world.runtime.latency = 700;
    world.respond(TEXT.slice(0, 8000));
    await world.system.advance(100);
  }
  await world.system.advance(2000);
  assert.deepEqual([count, subscription.state], [400, 'live']);
});

test('a table with a backlog is complete after its client has throttled it for a while', async () => {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client } = await world.page(100_000);
  const table = client.table(1);
  await world.system.advance(200);
  await sendRows(world, 200);
  const peer = world.system.server.sessions.find(({ paced }) => paced !== undefined)!;
  const [request] = [...peer.requests.values()][0]!.requests();
  for (const open of [false, true]) {
    peer.flow({ request: request!, room: 0, held: 0, open });
    await world.system.advance(5000);
    assert.equal(table.size < 200, !open);
  }
  await sendRows(world, 400);
  await world.system.advance(10_000);
  assert.deepEqual([table.status, table.size, peer.waitingBytes], ['live', 400, 0]);
});
