// A backlog in the SDK. The tests in dispatcher/peers/late-subscribers.test.ts have it in an outbox or on a link.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { SubscribeOptions } from '@trunkline/subscriber/core';
import { pause, Reading, Ticker } from '../support/late-readers.js';
import { CENTRE, CODE, type StartTopology, standalone, type Topology, topologies } from '../support/topologies.js';

const VALUE = { keep: 'last', overflow: ['dropOldest', 'latest', 'disconnect', 'block'] };
const TABLE = { keep: 'lastPerKey', loadWait: '0s' };

async function open(topology: Topology, options: SubscribeOptions = {}) {
  const requests = await topology.provide((request) => void request.live());
  const client = topology.client();
  const { clock } = client.connection.context;
  const reading = new Reading(clock, client.subscribe(CODE, options));
  await topology.advance(1000);
  const ticker = new Ticker(() => requests.at(-1)!, clock, topology.advance);
  return { ...topology, requests, client, clock, reading, ticker, wait: (ms: number) => pause(client, ms) };
}

const direct = async (service: object, options?: SubscribeOptions) => open(await standalone(service), options);

async function pausing(start: StartTopology, service: object, ms: number, options?: SubscribeOptions) {
  const { reading, ticker, wait, advance } = await open(await start(service), options);
  reading.loop((number) => number === 5 && wait(ms));
  await ticker.run(9000);
  await advance(500);
  assert.equal(reading.numbers.at(-1), ticker.sent);
  return reading;
}

for (const [where, start] of topologies) {
  for (const how of ['loop', 'listen'] as const) {
    test(`a slow reader of a value skips to the newest with a gap, ${where} (${how})`, async () => {
      const { reading, ticker, wait, advance } = await open(await start(VALUE));
      reading[how](() => wait(500));
      await ticker.run(20_000);
      await advance(6000);
      assert.ok(reading.oldestLive <= 5000, `a live value was ${reading.oldestLive} ms old`);
      assert.equal(reading.numbers.at(-1), ticker.sent);
      assert.equal(reading.numbers.length + reading.skipped, ticker.sent);
      assert.deepEqual(new Set(reading.gaps), new Set(['skipped']));
      assert.deepEqual(reading.states, ['live']);
    });
  }

  test(`a slow reader of events gets all of them, ${where}`, async () => {
    assert.equal((await pausing(start, {}, 7000)).numbers.length, 90);
  });
}

const alone = topologies[0]![1];

test('a pause of less than 5 seconds skips nothing, and a longer one skips once', async () => {
  const short = await pausing(alone, VALUE, 4500);
  assert.deepEqual([short.numbers.length, short.gaps], [90, []]);
  const long = await pausing(alone, VALUE, 7000);
  assert.deepEqual([long.numbers.slice(3, 7), long.gaps], [[4, 5, 74, 75], ['skipped']]);
});

for (const options of [{ overflow: 'disconnect' }, { overflow: 'block' }, { return: 'group', group: 'workers' }]) {
  test(`a reader with ${JSON.stringify(options)} never skips`, async () => {
    const { numbers, gaps } = await pausing(alone, VALUE, 7000, options as SubscribeOptions);
    assert.deepEqual([numbers.length, gaps], [90, []]);
  });
}

for (const service of [
  { cache: '1m', deadline: '1m' },
  { serves: 'calls', deadline: '1m' },
]) {
  test(`a reader of an answer never skips (${JSON.stringify(service)})`, async () => {
    const { numbers, gaps } = await pausing(alone, service, 7000, { overflow: 'latest' });
    assert.deepEqual([numbers.length, gaps], [90, []]);
  });
}

for (const options of [{ overflow: 'latest' }, { return: 'latest', rate: 20 }] as const) {
  test(`a reader with ${JSON.stringify(options)} skips a backlog in the SDK, with a gap only for events`, async () => {
    const ofValue = await pausing(alone, VALUE, 7000, options);
    assert.deepEqual([ofValue.numbers[5], ofValue.gaps], [74, []]);
    const ofEvents = await pausing(alone, {}, 7000, options);
    assert.deepEqual([ofEvents.numbers[5], ofEvents.gaps], [74, ['skipped']]);
  });
}

test('a pushed value is skipped like any other', async () => {
  const { system } = await standalone({ push: true, keep: 'last', params: { type: 'object' } });
  const peer = await system.peer(CENTRE);
  peer.request(CODE, 1, { params: {} });
  await system.advance(10);
  assert.equal(peer.received.find(({ type }) => type === 'ACCEPTED')!.fields.skips, true);
});

test('a reader of rows converges on every key, including deleted ones, although it never keeps up', async () => {
  const { reading, ticker, wait, advance } = await direct(TABLE);
  reading.loop(() => wait(200));
  await ticker.run(30_000, (index) => {
    if (index % 5 === 0) for (let key = 0; key < 50; key++) ticker.send(`row ${key}`);
    ticker.send(`order ${index % 7}`);
    ticker.remove(`order ${(index + 4) % 7}`);
  });
  assert.ok(reading.rows.get('row 49')! > 100, 'the last key is reached while the table keeps changing');
  assert.ok(reading.oldestLive <= 5000, `a live row was ${reading.oldestLive} ms old`);
  assert.ok(reading.states.includes('stale'));
  await advance(30_000);
  assert.deepEqual(reading.rows, ticker.rows);
  assert.deepEqual(
    reading.numbers,
    reading.numbers.toSorted((one, other) => one - other),
  );
  assert.deepEqual([reading.states.at(-1), reading.subscription.state], ['live', 'live']);
});

test('a reader that is late and has nothing to skip is stale until it has caught up', async () => {
  const { reading, ticker, wait, advance } = await direct(TABLE);
  reading.listen(() => wait(300));
  await ticker.run(10_000, (index) => ticker.send(`order ${index}`));
  assert.equal(reading.subscription.state, 'stale');
  await advance(21_000);
  assert.deepEqual([reading.numbers.length, reading.gaps, reading.states], [100, [], ['live', 'stale', 'live']]);
});

test('a snapshot arrives whole, and a status follows the value that it was reported for', async () => {
  const { client, clock, requests, ticker, wait, advance } = await direct(TABLE);
  for (const key of ['a', 'b']) ticker.send(key);
  await advance(10);
  const lines: string[] = [];
  const reading = new Reading(clock, client.subscribe(CODE));
  reading.subscription.on('snapshot', ({ count }) => lines.push(`snapshot ${count}`));
  reading.subscription.on('status', ({ reason }) => reason === 'down' && lines.push(reason));
  reading.listen((number) => lines.push(`${number}`) === 1 && wait(8000));
  await ticker.run(1000, () => ticker.send('b'));
  requests[0]!.stale('down');
  await advance(100);
  await ticker.run(6900, () => ticker.send('b'));
  await advance(1000);
  assert.deepEqual(lines, ['1', '2', 'snapshot 2', '12', 'down', '81']);
  assert.equal(reading.subscription.sequence, 81);
});

test('a stream whose status flaps is skipped too', async () => {
  const { reading, requests, ticker, wait } = await direct(VALUE);
  reading.loop(() => wait(500));
  await ticker.run(20_000, () => {
    requests[0]!.stale('down');
    ticker.send();
  });
  assert.ok(ticker.sent - reading.numbers.at(-1)! <= 60);
  assert.ok(reading.oldestLive <= 5000, `a live value was ${reading.oldestLive} ms old`);
});

test('a reload that changes the kind starts and stops the skipping', async () => {
  const topology = await standalone(VALUE);
  const { reading, ticker, wait, advance } = await open(topology);
  reading.loop((number) => number % 90 === 5 && wait(7000));
  const skippedAfter = async (service: object) => {
    await topology.system.reload(CENTRE, [{ code: CODE, ...service }]);
    await advance(100);
    const before = reading.skipped;
    await ticker.run(9000);
    return reading.skipped - before;
  };
  assert.equal(await skippedAfter({ serves: 'events' }), 0);
  assert.equal(await skippedAfter(VALUE), 68);
});

test('values that have waited in the socket of a blocked process are skipped', async () => {
  const topology = await standalone(VALUE);
  const { reading, client, ticker, advance } = await open(topology);
  reading.listen();
  const link = topology.system.network.links(CENTRE).find((each) => each === client.connection.session!.link)!;
  await ticker.run(1000);
  // The process would not notice the silence either.
  client.connection.session!.liveness.expect(10_000_000);
  link.peer!.pause();
  await ticker.run(20_000);
  link.peer!.resume();
  await advance(3000);
  assert.ok(reading.oldestLive <= 6000, `a live value was ${reading.oldestLive} ms old`);
  assert.ok(reading.numbers.length < 15);
  assert.deepEqual(reading.states, ['live', 'stale', 'live']);
  assert.equal(reading.numbers.length + reading.skipped, ticker.sent);
  assert.deepEqual([reading.numbers.at(-1), reading.subscription.state], [ticker.sent, 'live']);
});

test('a handler that blocks the event loop skips the batches that wait for it', async () => {
  const topology = await standalone(VALUE);
  const { reading, ticker, advance } = await open(topology);
  reading.listen(() => {
    topology.system.runtime.time += 100;
  });
  for (let count = 0; count < 300; count++) ticker.send();
  await advance(40_000);
  assert.ok(reading.numbers.length < 100, `${reading.numbers.length} values were read`);
  assert.deepEqual([reading.numbers.at(-1), reading.gaps], [300, ['skipped']]);
});
