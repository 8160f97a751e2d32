import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Provided, Provider } from '@trunkline/publisher/core';
import type { Client, SubscribeOptions } from '@trunkline/subscriber/core';
import { ordinal } from '../support/memory-dispatcher.js';
import { MemorySystem } from '../support/memory-system.js';

const KEEPS = [{ code: 100, keep: 'lastPerKey' }];
/** A delay in milliseconds that exceeds the dispatcher's wait for a provider's remaining keys. */
const SETTLED = 1000;

/** Subscribes, records the snapshot up to its `snapshot` event, and unsubscribes. */
async function join(system: MemorySystem, client: Client, options: SubscribeOptions = {}): Promise<string[]> {
  const got: string[] = [];
  const subscription = client.subscribe(100, options, (message) => {
    got.push(`${message.key}=${message.text()}${message.removed ? ' removed' : ''}`);
  });
  subscription.on('gap', ({ count }) => got.push(`gap ${count}`));
  subscription.on('snapshot', ({ count }) => got.push(`${count} kept`));
  await system.settle();
  await subscription.unsubscribe();
  return got;
}

function provide(provider: Provider, keys: readonly string[]): { readonly all: Provided[] } {
  const all: Provided[] = [];
  provider.provide(100, (subscription) => {
    all.push(subscription);
    for (const key of keys) subscription.respond('on', { key });
  });
  return { all };
}

test('emits one snapshot event per acceptance, even for an empty snapshot', async () => {
  const system = await MemorySystem.start([...KEEPS, { code: 101 }]);
  const provider = system.provider();
  provide(provider, ['a', 'b']);
  provider.provide(101, () => {});
  const client = system.client();
  client.subscribe(100);
  await system.settle();
  assert.deepEqual(await join(system, client), ['a=on', 'b=on', '2 kept']);
  assert.deepEqual(await join(system, client, { filter: "key == 'b'" }), ['b=on', '1 kept']);
  assert.deepEqual(await join(system, client, { filter: "key == 'c'" }), ['0 kept']);
  assert.deepEqual(await join(system, client, { start: 'live' }), ['0 kept']);
  const without: string[] = [];
  client.subscribe(101).on('snapshot', ({ count, sequence }) => without.push(`${count} at ${ordinal(sequence)}`));
  await system.settle();
  assert.deepEqual(without, ['0 at 0'], 'a service without retention emits an empty snapshot');
});

test('emits the snapshot event after the handler has finished the snapshot', async () => {
  const system = await MemorySystem.start(KEEPS);
  provide(system.provider(), ['a', 'b']);
  const client = system.client();
  client.subscribe(100);
  await system.settle();
  const got: string[] = [];
  const slow = client.subscribe(100, {}, async ({ key }) => {
    await system.sleep(10);
    got.push(key);
  });
  slow.on('snapshot', () => got.push('end'));
  await system.advance(100);
  assert.deepEqual(got, ['a', 'b', 'end']);
});

test('resumes an interrupted snapshot after a reconnect and emits one snapshot event', async () => {
  const system = await MemorySystem.start(KEEPS);
  const keys = Array.from({ length: 60 }, (_, index) => `key ${index}`);
  system.provider().provide(100, (subscription) => {
    for (const key of keys) subscription.respond(key.padEnd(1000), { key });
  });
  system.client().subscribe(100);
  await system.settle();
  const client = system.client({ receiveWindow: 4096 });
  const got: string[] = [];
  const eventLog: string[] = [];
  const slow = client.subscribe(100, {}, async ({ key }) => {
    got.push(key);
    await system.sleep(10);
  });
  slow.on('accepted', ({ resumed }) => eventLog.push(`accepted ${resumed}`));
  slow.on('snapshot', () => eventLog.push(`end of ${got.length}`));
  slow.on('gap', () => eventLog.push('gap'));
  await system.advance(200);
  assert.ok(got.length > 5 && got.length < 50, `${got.length} responses arrived`);
  client.connection.session!.lost('the link broke');
  await system.advance(5000);
  assert.deepEqual(got, keys);
  assert.deepEqual(eventLog, ['accepted false', 'accepted true', 'end of 60']);
});

test('delivers a tombstone to current subscribers and omits the key from later snapshots', async () => {
  const system = await MemorySystem.start(KEEPS);
  const { all } = provide(system.provider(), ['a', 'b']);
  const client = system.client();
  const live: string[] = [];
  client.subscribe(100, {}, ({ key, removed }) => live.push(`${key} ${removed}`));
  await system.settle();
  all[0]!.respond('scrapped', { key: 'b', removed: true });
  await system.settle();
  assert.deepEqual(live, ['a false', 'b false', 'b true']);
  assert.deepEqual(await join(system, client), ['a=on', '1 kept']);
  all[0]!.respond('new', { key: 'b' });
  await system.settle();
  assert.deepEqual(await join(system, client), ['a=on', 'b=new', '2 kept']);
});

test('delivers tombstones that a resuming subscriber missed', async () => {
  const system = await MemorySystem.start([{ code: 100, keep: { lastPerKey: 3 }, linger: '1m' }]);
  const { all } = provide(system.provider(), ['a', 'b']);
  const client = system.client();
  const subscription = client.subscribe(100);
  await system.settle();
  const { sequence, epoch } = subscription;
  all[0]!.respond(undefined, { key: 'b', removed: true });
  await system.settle();
  assert.deepEqual(await join(system, client, { start: { after: sequence, epoch } }), ['b= removed', '1 kept']);
  // Tombstones are evicted before keys that still have a value.
  for (const key of ['c', 'd']) all[0]!.respond('on', { key });
  await system.settle();
  assert.deepEqual(await join(system, client), ['a=on', 'c=on', 'd=on', '3 kept']);
});

test('discards retained keys that a restarted provider omits from its initial set', async () => {
  const system = await MemorySystem.start(KEEPS);
  const client = system.client();
  client.subscribe(100);
  const before = system.provider();
  provide(before, ['a', 'b', 'c']);
  await system.settle();
  await before.close();
  await system.settle();
  assert.deepEqual(
    await join(system, client),
    ['a=on', 'b=on', 'c=on', '3 kept'],
    'all keys are retained while the provider is offline',
  );
  provide(system.provider(), ['b', 'd']);
  await system.advance(SETTLED);
  assert.deepEqual(await join(system, client), ['b=on', 'd=on', '2 kept']);
});

test('discards no key until a restarted provider has sent its whole initial set', async () => {
  const system = await MemorySystem.start(KEEPS);
  const client = system.client();
  client.subscribe(100);
  const before = system.provider();
  provide(before, ['a', 'b', 'c']);
  await system.settle();
  await before.close();
  system.provider().provide(100, async (subscription) => {
    for (const key of ['c', 'b']) {
      await system.sleep(5000);
      subscription.respond('on', { key });
    }
  });
  await system.advance(9000);
  assert.deepEqual(await join(system, client), ['a=on', 'b=on', 'c=on', '3 kept']);
  await system.advance(1000 + SETTLED);
  assert.deepEqual(await join(system, client), ['c=on', 'b=on', '2 kept']);
});

for (const [what, begin] of [
  [
    'sends only changes',
    (subscription: Provided) => void Promise.resolve().then(() => subscription.respond('on', { key: 'b' })),
  ],
  [
    'could not send all of its keys',
    (subscription: Provided) => {
      subscription.respond('on', { key: 'b' });
      while (subscription.respond(new Uint8Array(100_000), { key: 'large' }));
    },
  ],
] as const) {
  test(`keeps all retained keys after the restart of a provider that ${what}`, async () => {
    const system = await MemorySystem.start([{ code: 100, keep: 'lastPerKey' }]);
    const client = system.client();
    client.subscribe(100, { filter: "key == 'none'" });
    const before = system.provider();
    provide(before, ['a', 'b', 'c']);
    await system.settle();
    await before.close();
    system.provider().provide(100, begin);
    await system.advance(10 * SETTLED);
    const got = await join(system, client, { filter: "key != 'large'" });
    assert.deepEqual(got, ['a=on', 'c=on', 'b=on', '3 kept']);
  });
}
