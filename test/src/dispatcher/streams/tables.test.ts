import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Run } from '@trunkline/publisher/core';
import { Client, type SubscribeOptions } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const OPEN = { filter: 'body.open' };
const set = (run: Run, key: string, open = true) => run.respond({ open }, { key });
const remove = (run: Run, key: string) => run.respond(undefined, { key, removed: true });

/** Subscribes, and applies the messages to a table. `events` has `+KEY` for a value and `-KEY` for a tombstone. */
function watch(client: Client, options: SubscribeOptions = {}) {
  const table = new Map<string, string>();
  const events: string[] = [];
  const subscription = client.subscribe(CODE, options, ({ key, removed, body }) => {
    events.push(removed ? `-${key}${Buffer.from(body)}` : `+${key}`);
    if (removed) table.delete(key);
    else table.set(key, Buffer.from(body).toString());
  });
  subscription.on('gap', () => events.push('gap'));
  return { subscription, events, table, keys: () => [...table.keys()].sort().join() };
}

for (const [where, start] of topologies) {
  test(`with removals, a key leaves the table with its value ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'lastPerKey' });
    const runs = await provide((run) => void (set(run, 'a') && set(run, 'b') && set(run, 'c', false)));
    const seen = watch(client(), { ...OPEN, removals: true });
    await advance(300);
    const [run] = runs as [Run];
    set(run, 'a', false) && set(run, 'a', false) && set(run, 'c', false) && remove(run, 'c') && remove(run, 'b');
    set(run, 'a');
    await advance(300);
    assert.deepEqual(seen.events, ['+a', '+b', '-a', '-b', '+a']);
  });

  test(`a key that a new run omits gets a tombstone ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'lastPerKey', retry: { initialDelay: '100ms' } });
    let keys = ['a', 'b'];
    const runs = await provide((run) => void keys.every((key) => set(run, key)));
    const seen = watch(client());
    await advance(300);
    keys = ['a'];
    runs[0]!.end({ code: 'REFUSED', retryable: true });
    await advance(2000);
    assert.deepEqual(seen.events, ['+a', '+b', '+a', '-b']);
  });
}

test('a tombstone reaches the subscribers whose filters passed the deleted value', async () => {
  const { provide, client, advance } = await standalone({ keep: 'lastPerKey' });
  const runs = await provide((run) => void (set(run, 'a') && set(run, 'b', false) && set(run, 'c')));
  const seen = watch(client(), OPEN);
  await advance(100);
  remove(runs[0]!, 'a') && remove(runs[0]!, 'b') && set(runs[0]!, 'c', false);
  await advance(100);
  assert.deepEqual(seen.events, ['+a', '+c', '-a']);
});

const asRole = (filter: string) => ({
  access: { roles: { guest: { subscribe: 'all', provide: 'all', filter } }, anonymous: 'guest' },
});

for (const keep of ['none', 'last', 'lastPerKey', { ring: 10 }]) {
  test(`a role sees only the tombstones of values that it could see, with keep ${JSON.stringify(keep)}`, async () => {
    const { provide, client, advance } = await standalone({ keep }, asRole('!has(attrs.secret)'));
    const runs = await provide();
    const watchers = [watch(client()), watch(client(), { filter: 'tag == "x"' })];
    await advance(100);
    const [run] = runs as [Run];
    run.respond('', { key: 'hidden', tag: 'x', attrs: { secret: true } });
    run.respond('', { key: 'shown', tag: 'x' });
    run.respond(undefined, { key: 'hidden', tag: 'x', removed: true });
    run.respond('why', { key: 'shown', attrs: { secret: true }, removed: true });
    await advance(100);
    for (const { events } of watchers) assert.deepEqual(events, ['+shown', '-shown']);
    const late = watch(client());
    await advance(100);
    assert.deepEqual(late.events, typeof keep === 'object' ? ['+shown', '-shown'] : []);
  });
}

test('a role receives a tombstone for an unseen key if the provider has addressed it to the role', async () => {
  const { provide, client, advance } = await standalone({}, asRole('attrs.desk == "fx"'));
  await provide((run) => {
    for (const desk of ['oil', 'fx']) run.respond(undefined, { key: desk, attrs: { desk }, removed: true });
  });
  const seen = watch(client());
  await advance(100);
  assert.deepEqual(seen.events, ['-fx']);
});

test('a resuming subscriber receives the removals that it missed, or else a gap', async () => {
  const { provide, client, advance } = await standalone({ keep: 'lastPerKey', linger: '1h' });
  const runs = await provide((run) => void (set(run, 'a') && set(run, 'b') && set(run, 'c', false)));
  const options = { ...OPEN, removals: true };
  const [stays, leaves] = [watch(client(), options), watch(client(), options)];
  await advance(100);
  const start = { after: leaves.subscription.sequence, epoch: leaves.subscription.epoch };
  await leaves.subscription.close();
  remove(runs[0]!, 'a') && set(runs[0]!, 'b', false) && remove(runs[0]!, 'c');
  await advance(100);
  const resumed = watch(client(), { ...options, start });
  await advance(100);
  assert.deepEqual(resumed.events, ['-a', '-b']);
  for (const { subscription } of [stays, resumed]) await subscription.close();
  await advance(100);
  const alone = watch(client(), { ...options, start });
  await advance(100);
  assert.deepEqual(alone.events, ['gap']);
});

test('a filtered subscriber gets a gap if the value of a deleted key has been evicted', async () => {
  const { provide, client, advance } = await standalone({ keep: { lastPerKey: 2 } });
  await provide((run) => void (['a', 'b', 'c'].every((key) => set(run, key)) && remove(run, 'a')));
  const seen = watch(client(), OPEN);
  await advance(100);
  assert.deepEqual(seen.events.slice(0, 4), ['+a', '+b', '+c', 'gap']);
});

test('the key names that a filter remembers are limited, and released with its last subscriber', async () => {
  const { system, provide, client, advance } = await standalone({}, asRole('!has(attrs.secret)'));
  const runs = await provide();
  const seen = watch(client());
  await advance(100);
  for (let index = 0; index < 3000; index++) {
    set(runs[0]!, `${index}`.padEnd(1000));
    if (index % 100 === 0) await advance(50);
  }
  remove(runs[0]!, '0'.padEnd(1000));
  await advance(100);
  const { retained } = system.dispatchers.get(CENTRE)!.core.memory;
  assert.ok(retained.bytes > 1_000_000 && retained.bytes <= 2 * 1024 * 1024, `${retained.bytes}`);
  assert.equal(seen.events.at(-1), 'gap');
  await seen.subscription.close();
  await advance(100);
  assert.equal(retained.bytes, 0);
});

test('a changed role filter gives a gap and a complete snapshot', async () => {
  const service = { keep: 'lastPerKey', linger: '1m' };
  const { system, provide, client, advance } = await standalone(service, asRole('key != "a"'));
  await provide((run) => void ['a', 'b', 'c'].every((key) => set(run, key)));
  const seen = watch(client());
  await advance(100);
  await system.reload(CENTRE, [{ code: CODE, ...service }], asRole('key != "b"'));
  await advance(5000);
  assert.deepEqual(seen.events, ['+b', '+c', 'gap', '+a', '+c']);
});

for (const [before, runCount] of [
  [{ lastPerKey: 10 }, 1],
  [{ ring: 10 }, 1],
  [{ lastPerKey: 2 }, 2],
  [{ ring: 2 }, 2],
  ['last', 2],
  ['none', 2],
] as const) {
  test(`a snapshot is complete after a reload from keep ${JSON.stringify(before)} to more keys`, async () => {
    const { system, provide, client, advance } = await standalone({ keep: before });
    const runs = await provide((run) => void ['a', 'b', 'c'].every((key) => set(run, key)));
    watch(client());
    await advance(100);
    await system.reload(CENTRE, [{ code: CODE, keep: { lastPerKey: 20 } }]);
    await advance(1000);
    const late = watch(client());
    await advance(100);
    assert.deepEqual([late.events, runs.length], [['+a', '+b', '+c'], runCount]);
  });
}

/** Starts a central dispatcher and an edge with the given service options. */
async function relayed(centre: object, edge: object, more: object = {}) {
  const topology = await standalone(centre, more);
  await topology.system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)], ...edge }]);
  return { ...topology, atEdge: () => new Client(dial(topology.system, EDGE)) };
}

test('an edge that has lost responses fetches the snapshot again', async () => {
  const { provide, client, atEdge, advance, system } = await relayed(
    { keep: { lastPerKey: 2 } },
    { keep: 'lastPerKey' },
  );
  const runs = await provide((run) => void (set(run, 'a') && set(run, 'b')));
  const [near, far] = [watch(client()), watch(atEdge())];
  await advance(100);
  const edge = [...system.dispatchers.get(CENTRE)!.peers.values()].find(({ isDownstream }) => isDownstream)!;
  edge.session.close('SESSION_LOST', 'cut', true);
  // The new key evicts the tombstone, so the edge cannot resume.
  remove(runs[0]!, 'a') && set(runs[0]!, 'c');
  await advance(5000);
  const late = watch(atEdge());
  await advance(100);
  assert.deepEqual([near.keys(), far.keys(), late.events], ['b,c', 'b,c', ['+b', '+c']]);
});

test('an edge that joins a stream without retained keys midway reports its snapshots as incomplete', async () => {
  const { provide, client, atEdge, advance } = await relayed({}, { keep: 'lastPerKey' });
  await provide((run) => void set(run, 'a'));
  watch(client());
  await advance(100);
  const far = watch(atEdge());
  await advance(100);
  assert.deepEqual(far.events, ['gap']);
});

test('an edge deletes the keys that a new run omits, although the central dispatcher retains none', async () => {
  const { provide, atEdge, advance } = await relayed({ retry: { initialDelay: '100ms' } }, { keep: 'lastPerKey' });
  let keys = ['a', 'b'];
  const runs = await provide((run) => void keys.every((key) => set(run, key)));
  const far = watch(atEdge());
  await advance(100);
  keys = ['a'];
  runs[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(2000);
  assert.deepEqual(far.events, ['+a', '+b', 'gap', '+a', '-b']);
});

test('the first subscriber at an edge is accepted as stale if the central dispatcher has no provider', async () => {
  const { system, client, atEdge, advance } = await relayed({ keep: 'last' }, { keep: 'last' });
  const provider = await system.provider(CENTRE, CODE);
  client().subscribe(CODE);
  await advance(100);
  provider.respond(provider.take('REQUEST')[0]!, 'a');
  provider.withdraw(CODE);
  await advance(100);
  const seen = observe(atEdge().subscribe(CODE));
  await advance(100);
  assert.deepEqual(seen, ['stale: provider withdrew', 'a']);
});

test("live reports restart an edge's staleAfter timeout, and their absence ends it", async () => {
  const { provide, atEdge, advance } = await relayed({}, { staleAfter: '1s' });
  const runs = await provide();
  const seen = observe(atEdge().subscribe(CODE));
  for (let step = 0; step < 10; step++) {
    await advance(500);
    runs[0]!.live();
  }
  assert.deepEqual(seen, ['live']);
  await advance(1500);
  runs[0]!.live();
  await advance(100);
  assert.deepEqual(seen, ['live', 'stale: no response for 1 s', 'live']);
});

test('a gap of the source has no count for a resuming subscriber, and is reported to a later one', async () => {
  const { provide, client, advance } = await standalone({ keep: { ring: 10 } });
  const runs = await provide((run) => void run.respond('1'));
  const first = client().subscribe(CODE, {}, () => {});
  await advance(100);
  const start = { after: first.sequence, epoch: first.epoch };
  runs[0]!.gap() && runs[0]!.respond('500');
  await advance(100);
  const [resumed, late] = [observe(client().subscribe(CODE, { start })), observe(client().subscribe(CODE))];
  await advance(100);
  assert.deepEqual(resumed, ['live', 'gap 0 history', '500']);
  assert.deepEqual(late, ['live', 'gap 0 history', '1', '500']);
});
