import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, type SessionLimits, silentLog, type Transport } from '@trunkline/proto/internal';
import { Provider, type Subscription as Request } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { ADDRESS, MemoryDispatcher, nothing } from '../support/memory-dispatcher.js';

/** Runs a real dispatcher and real SDKs in memory. */
async function bench(service: object, more: object = {}) {
  const dispatcher = await MemoryDispatcher.start([{ code: 1, providers: 'dynamic', ...service }], more);
  const dial = (limits: Partial<SessionLimits> = {}, transport: Transport = dispatcher.network) => {
    const context = dispatcher.runtime.context(limits);
    return new Connection({ context, transport, addresses: [ADDRESS], log: silentLog });
  };
  const provider = new Provider();
  provider.attach(dial({}, dispatcher.providerNetwork));
  /** The provider's active subscriptions. */
  const running = new Set<Request>();
  provider.provide(1, (request) => {
    running.add(request);
    return () => running.delete(request);
  });
  await dispatcher.settle();
  const respond = (value: unknown) => {
    for (const request of running) request.respond(value);
  };
  const reconnect = async () => {
    dispatcher.network.cut(ADDRESS);
    await dispatcher.settle();
    dispatcher.network.restore(ADDRESS);
    await dispatcher.advance(5000);
  };
  return { dispatcher, dial, provider, running, respond, reconnect };
}

function record(subscription: Subscription): string[] {
  const lines: string[] = [];
  subscription.on('message', (message) => lines.push(`${message.json()}${message.snapshot ? ' kept' : ''}`));
  subscription.on('status', ({ state }) => lines.push(state));
  subscription.on('gap', ({ count, reason }) => lines.push(`gap ${count} ${reason}`));
  subscription.on('end', ({ code }) => lines.push(code));
  return lines;
}

test('late subscriptions of one session share a line, and each gets its own snapshot (rule 9)', async () => {
  const { dispatcher, dial, respond } = await bench({ keep: { ring: 3 } });
  const client = new Client(dial());
  const first = record(client.subscribe(1));
  await dispatcher.settle();
  for (const value of [1, 2]) respond(value);
  await dispatcher.settle();
  const second = record(client.subscribe(1));
  const filtered = record(client.subscribe(1, { filter: 'body > 1' }));
  const live = record(client.subscribe(1, { start: 'live' }));
  await dispatcher.settle();
  respond(3);
  await dispatcher.settle();
  assert.deepEqual(first, ['live', '1', '2', '3']);
  assert.deepEqual(second, ['live', '1 kept', '2 kept', '3']);
  assert.deepEqual(filtered, ['live', '2 kept', '3']);
  assert.deepEqual(live, ['live', '3']);
  assert.deepEqual(client.counts, { subscriptions: 4, lines: 2, calls: 0, sends: 0 });
  await client.close();
  await dispatcher.settle();
  assert.deepEqual(dispatcher.leftovers(), nothing);
});

test('a reconnect replays the retained responses and reports a gap for the rest (rules 9 and 11)', async () => {
  const { dispatcher, dial, respond } = await bench({ keep: { ring: 2 } });
  const holder = new Client(dial());
  holder.subscribe(1, {}, () => {});
  const client = new Client(dial());
  const lines = record(client.subscribe(1));
  await dispatcher.settle();
  respond(1);
  await dispatcher.settle();
  const [, , link] = dispatcher.network.links(ADDRESS);
  const miss = async (values: number[]) => {
    link!.dropping = true;
    link!.peer!.dropping = true;
    // Wait until both sides have timed out the session, but before the client replaces the link.
    await dispatcher.advance(10_000);
    for (const value of values) respond(value);
    await dispatcher.settle();
    link!.dropping = false;
    link!.peer!.dropping = false;
    await dispatcher.advance(10_000);
  };
  await miss([2, 3]);
  await miss([4, 5, 6, 7]);
  assert.deepEqual(lines, [
    'live',
    '1',
    'disconnected',
    'live',
    '2 kept',
    '3 kept',
    'disconnected',
    'live',
    'gap 2 history',
    '6 kept',
    '7 kept',
  ]);
});

test('resubscribes after a dispatcher restart and reports the lost history', async () => {
  const { dispatcher, dial, respond, running } = await bench({ keep: 'last' });
  const client = new Client(dial());
  const lines = record(client.subscribe(1));
  await dispatcher.settle();
  respond(1);
  await dispatcher.settle();
  await dispatcher.restart();
  await dispatcher.advance(5000);
  assert.equal(running.size, 1);
  respond(2);
  await dispatcher.settle();
  assert.deepEqual(lines, ['live', '1', 'disconnected', 'stale', 'gap 0 history lost', 'stale', '2', 'live']);
});

test('handles subscribe, unsubscribe and subscribe in one tick with a real dispatcher', async () => {
  const { dispatcher, dial, respond, running } = await bench({});
  const client = new Client(dial());
  const seen: unknown[] = [];
  const first = client.subscribe(1, {}, () => assert.fail('the handler was called after unsubscribe'));
  await first.unsubscribe();
  const second = client.subscribe(1, {}, (message) => seen.push(message.json()));
  await dispatcher.settle();
  respond(['a']);
  await dispatcher.settle();
  assert.deepEqual([seen, running.size], [[['a']], 1]);
  await second.unsubscribe();
  await dispatcher.settle();
  assert.equal(running.size, 0);
  assert.deepEqual(dispatcher.leftovers(), nothing);
});

test('removing a service ends the subscription once, and subscribing works again after it is restored', async () => {
  const { dispatcher, dial } = await bench({});
  const client = new Client(dial());
  const lines = record(client.subscribe(1));
  await dispatcher.settle();
  const { configuration, handlers } = dispatcher;
  dispatcher.reload({ ...configuration, services: [] }, handlers);
  await dispatcher.settle();
  assert.deepEqual(lines, ['live', 'ended', 'SERVICE_REMOVED']);
  const refused = assert.rejects(client.request(1), { code: 'UNKNOWN_SERVICE' });
  await dispatcher.settle();
  await refused;
  dispatcher.reload(configuration, handlers);
  const again = client.subscribe(1);
  await dispatcher.settle();
  await again.accepted();
});

test('identical requests from two clients share one upstream subscription (rule 10)', async () => {
  const { dispatcher, dial, running } = await bench({});
  const clients = [new Client(dial()), new Client(dial())];
  await dispatcher.settle();
  const answers = clients.map((client) => client.request(1, { params: { id: 7 }, execution: 'same' }));
  await dispatcher.settle();
  assert.equal(running.size, 1);
  for (const request of running) request.respond({ found: true }, { final: true });
  await dispatcher.settle();
  for (const answer of answers) assert.deepEqual((await answer).json(), { found: true });
  assert.deepEqual(dispatcher.leftovers(), nothing);
});

test('a slow loop gets gap events for dropped responses and continues', async () => {
  const { dispatcher, dial, respond } = await bench({}, { session: { outbox: '64KiB' } });
  const client = new Client(dial({ receiveWindow: 20_000 }));
  const subscription = client.subscribe(1);
  const gaps: number[] = [];
  subscription.on('gap', ({ count }) => gaps.push(count));
  await dispatcher.settle();
  for (let value = 0; value < 300; value++) respond('x'.repeat(1000));
  await dispatcher.settle();
  let seen = 0;
  const loop = (async () => {
    for await (const message of subscription) seen += message.length > 0 ? 1 : 0;
  })();
  await dispatcher.advance(1000);
  assert.equal(seen + gaps.reduce((sum, count) => sum + count, 0), 300);
  assert.ok(seen > 60 && gaps.length > 0, `${seen} seen`);
  await subscription.unsubscribe();
  await loop;
});

test('one connection can subscribe to a service that it provides (rule 13)', async () => {
  const { dispatcher, provider, respond } = await bench({});
  const client = new Client(provider.connection!);
  const lines = record(client.subscribe(1));
  await dispatcher.settle();
  respond(['self']);
  await dispatcher.settle();
  await client.close();
  await dispatcher.settle();
  assert.deepEqual(lines, ['live', 'self', 'ended', 'CLOSED']);
  assert.equal(provider.state, 'connected');
  assert.deepEqual(dispatcher.leftovers(), nothing);
});

test('snapshots do not leak credit', async () => {
  const { dispatcher, dial, respond } = await bench({ keep: 'last' });
  const client = new Client(dial({ receiveWindow: 2000 }));
  client.subscribe(1, {}, () => {});
  await dispatcher.settle();
  respond(['kept']);
  await dispatcher.settle();
  for (let round = 0; round < 200; round++) {
    const subscription = client.subscribe(1, {}, () => {});
    await dispatcher.settle();
    await subscription.unsubscribe();
  }
  await dispatcher.settle();
  const peers = dispatcher.sessions;
  const credit = Math.max(
    ...peers.filter(({ provider }) => provider === undefined).map(({ session }) => session.credit),
  );
  assert.ok(credit > 1000 && credit <= 2000, `${credit} of 2000`);
});
