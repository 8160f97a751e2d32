import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, Flag, payload, silentLog } from '@trunkline/proto/internal';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { ADDRESS, type Answer, EPOCH, type Setup, setUp } from './fake-dispatcher.js';

const { LIVE, AFTER } = payload.StartFrom;

const startOf = ({ dispatcher }: Setup, index = -1) => dispatcher.asked.at(index)!.request.start;

function record(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('status', ({ state }) => lines.push(state));
  subscription.on('gap', ({ count, reason }) => lines.push(`gap ${count} ${reason}`));
  subscription.on('message', ({ sequence }) => lines.push(`message ${sequence}`));
  return lines;
}

test('reports a lost session and resubscribes automatically in one burst', async () => {
  const { client, dispatcher, world, network } = await setUp();
  const subscriptions = [1, 2, 3].map((code) => client.subscribe(code));
  const lines = subscriptions.map(record);
  const states: string[] = [];
  client.on('state', (state, reason) => states.push(`${state} ${reason?.code ?? ''}`));
  await world.settle();
  network.cut(ADDRESS);
  await world.settle();
  assert.equal(client.state, 'disconnected');
  for (const { state } of subscriptions) assert.equal(state, 'disconnected');
  network.restore(ADDRESS);
  await world.advance(5000);
  assert.deepEqual(states, ['disconnected SESSION_LOST', 'connected ']);
  assert.deepEqual(dispatcher.requests, [1, 2, 3, 1, 2, 3]);
  for (const each of lines) assert.deepEqual(each, ['live', 'disconnected', 'live']);
  assert.deepEqual(client.counts, { subscriptions: 3, lines: 3, calls: 0, sends: 0 });
});

test('subscribing on every connected event does not duplicate existing subscriptions', async () => {
  const setup = await setUp();
  const { client, dispatcher, world, reconnect } = setup;
  const seen: string[] = [];
  client.subscribe(100, {}, ({ sequence }) => seen.push(`first ${sequence}`));
  let more = 0;
  client.on('state', (state) => {
    if (state !== 'connected') return;
    const name = ++more;
    client.subscribe(100, {}, ({ sequence }) => seen.push(`more${name} ${sequence}`));
  });
  await world.settle();
  dispatcher.onRequest = (asked) => dispatcher.accept(asked, { line: 9 });
  for (let round = 0; round < 5; round++) await reconnect();
  assert.equal(dispatcher.asked.length, 1 + 2 + 3 + 4 + 5 + 6);
  dispatcher.respond(9, 1);
  await world.settle();
  assert.deepEqual(seen, ['first 1', 'more1 1', 'more2 1', 'more3 1', 'more4 1', 'more5 1']);
});

test('resumes after the last received sequence, in the same epoch (rule 9)', async () => {
  const setup = await setUp();
  const { client, dispatcher, world, reconnect } = setup;
  const lines = record(client.subscribe(100));
  await world.settle();
  dispatcher.respond(1, 41);
  dispatcher.respond(1, 42);
  await world.settle();
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { line: 1, snapshot: true, resumed: true, sequence: 44 });
    dispatcher.respond(1, 43, undefined, { flags: Flag.SNAPSHOT });
    dispatcher.respond(1, 44, undefined, { flags: Flag.SNAPSHOT });
    dispatcher.respond(1, 44, undefined, { flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END });
    dispatcher.respond(1, 45);
  };
  await reconnect();
  const start = startOf(setup);
  assert.deepEqual([start.from, start.sequence, [...start.epoch]], [AFTER, 42, [...EPOCH]]);
  assert.deepEqual(lines.slice(4), ['live', 'message 43', 'message 44', 'message 45']);
  await reconnect();
  assert.equal(startOf(setup).sequence, 45);
});

test('resumes from the join position if no message was received', async () => {
  const setup = await setUp({ accepting: false });
  setup.dispatcher.onRequest = (asked) => setup.dispatcher.accept(asked, { sequence: 7, resumed: true });
  const lines = record(setup.client.subscribe(100));
  await setup.world.settle();
  await setup.reconnect();
  assert.deepEqual([startOf(setup).from, startOf(setup).sequence], [AFTER, 7]);
  assert.deepEqual(lines, ['live', 'disconnected', 'live']);
});

test('a live-only subscription stays live-only, and sequence 0 is a valid resume position', async () => {
  const setup = await setUp();
  setup.client.subscribe(100, { start: 'live' });
  setup.client.subscribe(101);
  await setup.world.settle();
  setup.dispatcher.respond(1, 1);
  await setup.reconnect();
  const starts = [startOf(setup, -2), startOf(setup)].map(({ from, sequence }) => [from, sequence]);
  assert.deepEqual(starts, [
    [LIVE, 0],
    [AFTER, 0],
  ]);
});

test('resumes an interrupted snapshot after its last received response', async () => {
  const setup = await setUp({ accepting: false });
  const { dispatcher } = setup;
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { snapshot: true, sequence: 9 });
    dispatcher.respond(1, 3, undefined, { flags: Flag.SNAPSHOT });
  };
  const subscription = setup.client.subscribe(100);
  const sequences: number[] = [];
  subscription.on('accepted', () => sequences.push(subscription.sequence));
  await setup.world.settle();
  assert.deepEqual([sequences, subscription.sequence], [[0], 3]);
  await setup.reconnect();
  assert.deepEqual([startOf(setup).from, startOf(setup).sequence], [AFTER, 3]);
});

test('resumes from the join position after a complete snapshot', async () => {
  const setup = await setUp({ accepting: false });
  const { dispatcher } = setup;
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { snapshot: true, sequence: 9 });
    dispatcher.respond(1, 4, undefined, { flags: Flag.SNAPSHOT });
    dispatcher.respond(1, 9, undefined, { flags: Flag.SNAPSHOT | Flag.SNAPSHOT_END });
  };
  setup.client.subscribe(100);
  await setup.world.settle();
  await setup.reconnect();
  assert.deepEqual([startOf(setup).from, startOf(setup).sequence], [AFTER, 9]);
});

test('discards the resume position when the epoch changes', async () => {
  const setup = await setUp();
  const { client, dispatcher, world, reconnect } = setup;
  client.subscribe(100);
  await world.settle();
  dispatcher.respond(1, 500);
  await world.settle();
  const epoch = Uint8Array.of(7);
  dispatcher.onRequest = (asked) => dispatcher.accept(asked, { line: 1, epoch, snapshot: true, sequence: 3 });
  await reconnect();
  assert.equal(startOf(setup).sequence, 500);
  await reconnect();
  assert.deepEqual([startOf(setup).sequence, [...startOf(setup).epoch]], [0, [7]]);
});

test('resumes an interrupted replay after its last received response', async () => {
  const setup = await setUp({ accepting: false });
  const { dispatcher } = setup;
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { snapshot: true, resumed: true, sequence: 9 });
    dispatcher.respond(1, 6, undefined, { flags: Flag.SNAPSHOT });
  };
  setup.client.subscribe(100, { start: { after: 5, epoch: EPOCH } });
  await setup.world.settle();
  await setup.reconnect();
  assert.deepEqual([startOf(setup).from, startOf(setup).sequence], [AFTER, 6]);
});

/**
 * Receives message 5, reconnects with the given reply and receives message 6. Returns the events since the reconnect.
 */
async function resumed(answer: Answer, gap = ''): Promise<string[]> {
  const { client, dispatcher, world, reconnect } = await setUp();
  const lines = record(client.subscribe(100));
  await world.settle();
  dispatcher.respond(1, 5);
  await world.settle();
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { line: 1, ...answer });
    if (gap !== '') dispatcher.gap(1, 3, 6, 8, gap);
    dispatcher.respond(1, 6);
  };
  await reconnect();
  return lines.slice(3);
}

test('reports lost history once, before later messages', async () => {
  const lost = ['live', 'gap 0 history lost', 'message 6'];
  assert.deepEqual(await resumed({ resumed: true }), ['live', 'message 6']);
  assert.deepEqual(await resumed({ resumed: false }), lost);
  assert.deepEqual(await resumed({ resumed: true, epoch: Uint8Array.of(2) }), lost);
  assert.deepEqual(await resumed({ resumed: false }, 'history'), ['live', 'gap 3 history', 'message 6']);
  // A gap with another reason does not replace the report of lost history.
  const both = ['live', 'gap 0 history lost', 'gap 3 overflow', 'message 6'];
  assert.deepEqual(await resumed({ resumed: false }, 'overflow'), both);
});

test('resumes with the sequences of the new epoch after an epoch change', async () => {
  const setup = await setUp();
  const { client, dispatcher, world, reconnect } = setup;
  client.subscribe(100);
  await world.settle();
  dispatcher.respond(1, 500);
  await world.settle();
  const epoch = Uint8Array.of(7);
  dispatcher.onRequest = (asked) => {
    dispatcher.accept(asked, { line: 1, epoch });
    dispatcher.respond(1, 2);
  };
  await reconnect();
  await reconnect();
  assert.deepEqual([startOf(setup).sequence, [...startOf(setup).epoch]], [2, [7]]);
});

test('resubscribes within one round trip when a restarted dispatcher replies RESET (rule 11)', async () => {
  const { client, dispatcher, world } = await setUp();
  const states: string[] = [];
  client.on('state', (state) => states.push(state));
  const subscription = client.subscribe(100);
  // Let the session become stable first, because a short-lived session would reconnect with a backoff.
  await world.advance(1000);
  dispatcher.restart();
  const { time } = world;
  client.subscribe(101);
  await world.settle();
  assert.deepEqual(states, ['disconnected', 'connected']);
  assert.deepEqual(dispatcher.requests, [1, 1, 2]);
  assert.deepEqual([subscription.state, world.time], ['live', time]);
});

test('detects a restarted dispatcher through heartbeats alone', async () => {
  const { client, dispatcher, world } = await setUp();
  client.subscribe(100);
  await world.settle();
  dispatcher.restart();
  await world.advance(2001);
  assert.deepEqual([dispatcher.requests, client.state], [[1, 1], 'connected']);
});

test('does not resubscribe a subscription that was closed while disconnected', async () => {
  const { client, dispatcher, world, network } = await setUp();
  const subscription = client.subscribe(100);
  const other = client.subscribe(101);
  await world.settle();
  network.cut(ADDRESS);
  await world.settle();
  await subscription.unsubscribe();
  network.restore(ADDRESS);
  await world.advance(5000);
  assert.deepEqual(dispatcher.requests, [1, 2, 2]);
  assert.equal(other.state, 'live');
});

test('a disconnect listener may close other subscriptions', async () => {
  const { client, world, network } = await setUp();
  const subscriptions = [1, 2, 3].map((code) => client.subscribe(code));
  for (const subscription of subscriptions) {
    subscription.on('status', ({ state }) => {
      if (state === 'disconnected') for (const other of subscriptions) other[Symbol.asyncDispose]();
    });
  }
  await world.settle();
  network.cut(ADDRESS);
  await world.settle();
  assert.deepEqual([client.state, client.counts.subscriptions], ['disconnected', 0]);
});

test('still delivers the messages that were buffered when the session was lost', async () => {
  const { client, dispatcher, world, reconnect } = await setUp();
  const { promise: stuck, resolve: open } = Promise.withResolvers<void>();
  const seen: number[] = [];
  client.subscribe(100, {}, async ({ sequence }) => {
    seen.push(sequence);
    await stuck;
  });
  await world.settle();
  dispatcher.respond(1, 1);
  dispatcher.respond(1, 2);
  await world.settle();
  await reconnect();
  open();
  await world.settle();
  assert.deepEqual(seen, [1, 2]);
});

test('clients disconnected at the same moment reconnect spread over time', async () => {
  const setup = await setUp();
  const { world, reconnect } = setup;
  const times = new Set<number>();
  setup.dispatcher.onRequest = () => times.add(world.time);
  const clients = Array.from({ length: 9 }, () => {
    const context = world.context();
    const options = { context, transport: setup.network, addresses: [ADDRESS], log: silentLog };
    return new Client(new Connection(options));
  });
  for (const client of clients) client.subscribe(100);
  await world.settle();
  times.clear();
  await reconnect();
  assert.ok(times.size > 4, `${times.size} distinct reconnect times`);
  await Promise.all(clients.map((client) => client.close()));
});
