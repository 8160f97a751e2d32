import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Asked } from '@trunkline/publisher/core';
import type { Client, Message, SlowEvent, Subscription } from '@trunkline/subscriber/core';
import { nothing, ordinal } from '../support/memory-dispatcher.js';
import { MemorySystem } from '../support/memory-system.js';

const KIB = 1024;
/** Service codes 100 to 119 are live services, and 4001 is a queue. */
const CODES = Array.from({ length: 20 }, (_, index) => 100 + index);
const SERVICES = [
  ...CODES.map((code) => ({ code, overflow: ['dropOldest', 'latest', 'disconnect', 'block'] })),
  { code: 4001, kind: 'queue', storage: 'memory' },
];
const forever = () => new Promise<void>(() => {});

/**
 * Test setup: providers that send each subscription a numbered 1 KiB response every 5 ms, and a client with a 64 KiB
 * receive window.
 */
class Feed {
  readonly asked = new Set<Asked>();
  readonly slow: SlowEvent[] = [];
  sent = 0;

  private constructor(
    readonly system: MemorySystem,
    readonly client: Client,
  ) {}

  static async start(latency = 0): Promise<Feed> {
    const system = await MemorySystem.start(SERVICES, { session: { outbox: '64KiB', receiveWindow: '1MiB' } });
    const client = system.client({ receiveWindow: 64 * KIB });
    const feed = new Feed(system, client);
    system.server.runtime.latency = latency;
    client.on('slow', (slow) => feed.slow.push(slow));
    for (const code of CODES) {
      system.provider().provide(code, (subscription) => {
        feed.asked.add(subscription);
        return () => feed.asked.delete(subscription);
      });
    }
    await system.advance(1000);
    return feed;
  }

  async run(rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      const body = `${++this.sent}`.padEnd(KIB, '.');
      for (const subscription of this.asked) assert.ok(subscription.respond(body), 'the provider has credit');
      await this.system.advance(5);
    }
  }

  /** Subscribes with a synchronous handler and returns the array in which it records the message numbers. */
  async quick(code: number, params?: unknown): Promise<number[]> {
    const seen: number[] = [];
    this.client.subscribe(code, { params }, (message) => void seen.push(numberOf(message)));
    await this.system.advance(100);
    return seen;
  }

  /** Returns the slow subscriptions as `trunkline sessions` lists them. */
  async shown(): Promise<{ code: number; params?: string; heldBytes: number; waitingBytes: number }[]> {
    const client = this.system.client();
    const answer = client.request(0, { params: { show: 'sessions' } });
    await this.system.advance(1000);
    const { items } = (await answer).json() as { items: { name: string; slow: [] }[] };
    await client.close();
    // In a cluster, the session that proxies a consumer at the queue's home node lists the consumer too.
    return items.filter(({ name }) => !name.startsWith('node ')).flatMap(({ slow }) => slow);
  }
}

const numberOf = (message: Message) => Number.parseInt(message.text(), 10);
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, index) => from + index);

/** The ways in which a subscription can stop processing messages. */
const stuck: Record<string, (client: Client, code: number) => Subscription> = {
  'a handler that never finishes': (client, code) => client.subscribe(code, { params: { way: 'handler' } }, forever),
  'unordered handlers that never finish': (client, code) => client.subscribe(code, { ordered: false }, forever),
  'a loop that pauses': (client, code) => {
    const subscription = client.subscribe(code);
    void (async () => {
      for await (const _message of subscription) await forever();
    })();
    return subscription;
  },
  'an unread subscription': (client, code) => client.subscribe(code),
  'a listener that never finishes': (client, code) => {
    const subscription = client.subscribe(code);
    subscription.on('message', forever);
    return subscription;
  },
};

for (const latency of [0, 40]) {
  for (const [name, begin] of Object.entries(stuck)) {
    test(`${name} is reported as slow and blocks no other subscription, at ${latency} ms latency`, async () => {
      const feed = await Feed.start(latency);
      const subscription = begin(feed.client, 100);
      const seen = await feed.quick(101);
      await feed.run(600);
      await feed.system.advance(1000);
      assert.deepEqual(seen, range(1, 600));
      assert.deepEqual(
        feed.slow.map((slow) => slow.subscription),
        [subscription],
      );
      assert.ok(feed.slow[0]!.heldBytes > 16 * KIB);
      const [shown, ...more] = await feed.shown();
      assert.deepEqual([shown!.code, more.length], [100, 0]);
      assert.equal(shown!.params, subscription.params === undefined ? '' : '{"way":"handler"}');
      assert.ok(
        shown!.waitingBytes > 32 * KIB && shown!.waitingBytes <= 64 * KIB,
        `${shown!.waitingBytes} bytes are buffered`,
      );
    });
  }
}

test('several stuck subscriptions block no other and share one buffer limit in the dispatcher', async () => {
  const feed = await Feed.start();
  const begin = Object.values(stuck);
  const subscriptions = range(100, 114).map((code) => begin[code % begin.length]!(feed.client, code));
  const seen = await feed.quick(115);
  await feed.run(400);
  assert.deepEqual(seen, range(1, 400));
  assert.equal(new Set(feed.slow.map(({ subscription }) => subscription)).size, subscriptions.length);
  const waiting = feed.system.server.sessions.reduce((sum, peer) => sum + peer.waitingBytes, 0);
  assert.ok(waiting <= 64 * KIB, `${waiting} bytes are buffered`);
  for (const subscription of subscriptions) await subscription.close();
  await feed.run(100);
  assert.deepEqual(seen, range(1, 500));
  await feed.client.close();
  await feed.system.advance(60_000);
  assert.deepEqual(feed.system.server.leftovers(), nothing);
});

test('a recovered subscription gets its backlog in order, with exact gaps for dropped responses', async () => {
  const feed = await Feed.start();
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  const got: number[] = [];
  const subscription = feed.client.subscribe(100, {}, async (message) => {
    got.push(numberOf(message));
    await gate;
  });
  subscription.on('gap', ({ first, last, count }) => {
    assert.equal(count, last - first + 1);
    got.push(...range(ordinal(first), ordinal(last)));
  });
  const seen = await feed.quick(101);
  await feed.run(500);
  assert.deepEqual(got, [1]);
  open();
  await feed.run(200);
  await feed.system.advance(1000);
  assert.deepEqual([got, seen], [range(1, 700), range(1, 700)]);
  assert.deepEqual(await feed.shown(), [], 'the subscription is no longer slow');
  await feed.run(100);
  assert.deepEqual([got, seen], [range(1, 800), range(1, 800)]);
});

test('a stuck subscription does not block identical ones, and resumes where it stopped', async () => {
  const feed = await Feed.start();
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  const first = await feed.quick(100);
  const got: number[] = [];
  const accepted: unknown[] = [];
  const subscription = feed.client.subscribe(100, {}, async (message) => {
    got.push(numberOf(message));
    await gate;
  });
  subscription.on('accepted', (event) => accepted.push(event));
  subscription.on('gap', (gap) => got.push(...range(ordinal(gap.first), ordinal(gap.last))));
  const second = await feed.quick(100);
  await feed.run(300);
  const late = await feed.quick(100);
  await feed.run(100);
  assert.deepEqual([first, second, late], [range(1, 400), range(1, 400), range(301, 400)]);
  open();
  await feed.run(100);
  await feed.system.advance(1000);
  assert.deepEqual([got, first, second], [range(1, 500), range(1, 500), range(1, 500)]);
  assert.equal(accepted.length, 1, 'moving to another line emits no second accepted event');
});

test('queue consumers and live subscriptions of one client do not block each other', async () => {
  const feed = await Feed.start();
  const { system, client } = feed;
  const taken: number[] = [];
  const consumer = client.consume(4001, { group: 'stuck' }, forever);
  client.consume(4001, { group: 'quick' }, (message) => void taken.push(message.sequence));
  client.subscribe(100, {}, forever);
  const seen = await feed.quick(101);
  const publisher = system.provider();
  await system.advance(100);
  for (let round = 0; round < 200; round++) {
    void publisher.publish(4001, 'x'.repeat(2 * KIB));
    await feed.run(1);
  }
  await system.advance(1000);
  assert.deepEqual([taken, seen], [range(1, 200), range(1, 200)]);
  assert.ok(feed.slow.some(({ subscription }) => subscription === consumer));
  assert.deepEqual((await feed.shown()).map(({ code }) => code).sort(), [100, 4001]);
});

test('closing a stuck group member unblocks the other members', async () => {
  const feed = await Feed.start();
  const group = { return: 'group', group: 'red' } as const;
  const first = feed.client.subscribe(100, group, forever);
  await feed.run(200);
  const seen: number[] = [];
  feed.client.subscribe(100, group, (message) => void seen.push(numberOf(message)));
  await feed.run(10);
  await first.close();
  await feed.run(100);
  assert.equal(seen.at(-1), 310);
  assert.ok(seen.length >= 100, `${seen.length} responses arrived`);
});

test('for a stuck subscription, latest conflates, block keeps everything and disconnect ends the session', async () => {
  for (const overflow of ['latest', 'block', 'disconnect'] as const) {
    const feed = await Feed.start();
    const { promise: gate, resolve: open } = Promise.withResolvers<void>();
    const got: number[] = [];
    const states: string[] = [];
    feed.client.on('state', (state) => states.push(state));
    feed.client.subscribe(100, { overflow }, async (message) => {
      got.push(numberOf(message));
      await gate;
    });
    await feed.quick(101);
    await feed.run(400);
    open();
    await feed.system.advance(5000);
    if (overflow === 'block') assert.deepEqual(got, range(1, 400));
    if (overflow === 'latest') assert.ok(got.at(-1) === 400 && got.length < 100, `${got.length} responses arrived`);
    assert.equal(states.includes('disconnected'), overflow === 'disconnect');
  }
});
