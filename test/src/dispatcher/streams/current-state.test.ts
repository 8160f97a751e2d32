// After a new run, a value or table is live only once its state has arrived, and nobody waits without being told why.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { type Handler, Provider, push } from '@trunkline/publisher/core';
import { Client, type Subscription } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { relayTo } from '../../support/memory-relays.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CENTRE, CODE, dial, EDGE, observe, standalone, topologies } from '../../support/topologies.js';

const VALUE = { keep: 'last' };
const TABLE = { keep: 'lastPerKey' };
const NO_VALUE = /has not sent the current value: .*"loadWait" to "0s"/;
const NO_ROWS = /has not completed its table: .*replace\(\).*loaded\(\)/;
const FAILURE = { code: 'REFUSED', retryable: true } as const;

const never = () => new Promise<void>(() => {});

/** Records what a subscriber holds each time that it becomes live. */
function heldWhenLive(subscription: Subscription): string[] {
  const rows = new Map<string, string>();
  const held: string[] = [];
  subscription.on('message', (message) => {
    if (message.removed) rows.delete(message.key);
    else rows.set(message.key, message.text());
  });
  subscription.on('status', ({ state }) => state === 'live' && held.push([...rows.values()].sort().join()));
  return held;
}

for (const [where, start] of topologies) {
  /** Opens a stream with the given bodies, and lets `next` serve its second run. */
  async function restarted(options: { keep: string; loadWait?: string }, bodies: string[], next: Handler = () => {}) {
    const topology = await start({ ...options, retry: true }, { keep: options.keep });
    const runs = await topology.provide((run) => {
      if (runs.length > 1) return next(run);
      for (const body of bodies) run.respond(body, options.keep === 'last' ? {} : { key: body });
      return undefined;
    });
    const early = topology.client().subscribe(CODE);
    const [seen, held] = [observe(early), heldWhenLive(early)];
    await topology.advance(500);
    held.length = 0;
    runs[0]!.end(FAILURE);
    await topology.advance(20_000);
    return { ...topology, run: runs[1]!, early, seen, held };
  }

  for (const [how, handler] of [
    ['returns', () => {}],
    ['accepts with live()', (run) => void run.live()],
    ['calls loaded()', (run) => void run.loaded()],
  ] satisfies [string, Handler][]) {
    test(`an old value is stale for all readers if the new handler only ${how} ${where}`, async () => {
      const { client, advance, run, early, seen, held } = await restarted(VALUE, ['closed'], handler);
      const late = client().subscribe(CODE, {}, () => {});
      const hook = latestOf(client(), CODE, undefined, {});
      await advance(500);
      assert.deepEqual([early.state, late.state, held], ['stale', 'stale', []]);
      assert.notEqual(hook.status, 'live');
      assert.match(seen.at(-1)!, NO_VALUE);
      run.respond('"open"');
      await advance(500);
      assert.deepEqual([held, late.state, hook.status], [['"open"'], 'live', 'live']);
    });
  }

  test(`a value that the new handler sends at once precedes the status live ${where}`, async () => {
    const { held } = await restarted(VALUE, ['closed'], (run) => void run.respond('open'));
    assert.deepEqual(held, ['open']);
  });

  test(`a later live() confirms a value ${where}`, async () => {
    const { advance, run, held } = await restarted(VALUE, ['closed']);
    run.live();
    await advance(500);
    assert.deepEqual(held, ['closed']);
  });

  test(`the reason names the cure while the new handler has not even accepted ${where}`, async () => {
    const { early, seen } = await restarted(VALUE, ['closed'], never);
    assert.equal(early.state, 'stale');
    assert.match(seen.at(-1)!, NO_VALUE);
  });

  for (const options of [VALUE, TABLE]) {
    test(`a loadWait of 0 makes a new run of ${options.keep} live at once ${where}`, async () => {
      const { held } = await restarted({ ...options, loadWait: '0s' }, ['a']);
      assert.deepEqual(held, ['a']);
    });
  }

  test(`a plain subscriber of a table is stale until the deleted rows are gone ${where}`, async () => {
    const { advance, run, seen, held } = await restarted(TABLE, ['a', 'b']);
    run.respond('a', { key: 'a' });
    run.live();
    await advance(120_000);
    assert.deepEqual(held, []);
    assert.match(seen.findLast((line) => line.startsWith('stale'))!, NO_ROWS);
    run.loaded();
    await advance(500);
    assert.deepEqual(held, ['a']);
  });

  test(`a second reader gets all of 12,000 rows ${where}`, async () => {
    const { provide, client, advance } = await start(TABLE, TABLE);
    await provide((run) => {
      for (let id = 0; id < 12_000; id++) run.respond(id, { key: `${id}` });
    });
    for (let reader = 0; reader < 2; reader++) {
      const table = client().table(CODE);
      await advance(2000);
      assert.deepEqual([table.status, table.size], ['live', 12_000]);
    }
  });

  test(`a table beyond maxKept is not live for a late reader, and a late subscriber gets a gap ${where}`, async () => {
    const { provide, client, nearClient, advance } = await start({ ...TABLE, limits: { maxKept: 2048 } }, TABLE);
    await provide((run) => {
      for (let id = 0; id < 100; id++) run.respond(id, { key: `${id}` });
    });
    nearClient().subscribe(CODE, {}, () => {});
    await advance(500);
    const table = client().table(CODE);
    const seen = observe(client().subscribe(CODE));
    await advance(5000);
    assert.notEqual(table.status, 'live');
    assert.ok(seen.includes('gap 0 history'), seen.join());
  });
}

for (const [what, options] of [
  ['value', VALUE],
  ['table', TABLE],
] as const) {
  test(`after a restart of the dispatcher, only the subscriber that holds an old ${what} is stale`, async () => {
    const system = await MemorySystem.start([{ code: CODE, ...options }]);
    const runs: Parameters<Handler>[0][] = [];
    system.provider().provide(CODE, (run) => void (runs.push(run) === 1 && run.respond('old', { key: 'k' })));
    const returning = system.client().subscribe(CODE);
    const [seen, held] = [observe(returning), heldWhenLive(returning)];
    await system.advance(500);
    held.length = 0;
    await system.server.restart();
    await system.advance(20_000);
    const fresh = system.client().subscribe(CODE, {}, () => {});
    await system.advance(500);
    assert.deepEqual([returning.state, held, fresh.state], ['stale', [], 'live']);
    assert.match(seen.at(-1)!, what === 'value' ? NO_VALUE : NO_ROWS);
    runs[1]!.respond('new', { key: 'k' });
    if (what === 'table') runs[1]!.loaded();
    await system.advance(500);
    assert.deepEqual(held, ['new']);
  });
}

for (const where of ['client', 'edge'] as const) {
  test(`after the ${where} has reconnected, the value that it has missed precedes the status live`, async () => {
    const { system, provide, advance } = await standalone({ ...VALUE, linger: '1m' });
    await system.start(EDGE, [{ code: CODE, ...VALUE, providers: [relayTo(CENTRE)] }]);
    const runs = await provide((run) => void run.respond('closed'));
    const connection = dial(system, where === 'edge' ? EDGE : CENTRE);
    const held = heldWhenLive(new Client(connection).subscribe(CODE));
    await advance(500);
    held.length = 0;
    const [relay] = system.dispatchers.get(EDGE)!.statics.all();
    (where === 'edge' ? relay! : connection).session!.lost('cut');
    runs[0]!.respond('open');
    await advance(10_000);
    assert.deepEqual([held, runs.length], [['open'], 1]);
  });
}

test("an edge's value is stale after a failover to a dispatcher whose provider has sent none", async () => {
  const other = 'tcp://127.0.0.1:7420';
  const { system, provide, advance } = await standalone(VALUE);
  await system.start(other, [{ code: CODE, ...VALUE }]);
  await system.start(EDGE, [{ code: CODE, ...VALUE, providers: [relayTo(CENTRE), relayTo(other)] }]);
  await provide((run) => void run.respond('closed'));
  const standby = new Provider();
  standby.attach(dial(system, other));
  standby.provide(CODE, () => {});
  const seen = observe(new Client(dial(system, EDGE)).subscribe(CODE));
  await advance(500);
  await system.kill(CENTRE);
  await advance(20_000);
  assert.ok(!seen.slice(seen.indexOf('closed')).includes('live'), seen.join());
  assert.match(seen.at(-1)!, NO_VALUE);
});

test('a pushed value that a restart has lost is stale for its holder until the next push', async () => {
  const params = { type: 'object', properties: { id: { type: 'integer' } } };
  const system = await MemorySystem.start([{ code: CODE, push: true, params, ...VALUE }]);
  const pusher = system.provider();
  const [holder, other] = [1, 2].map((id) => system.client().subscribe(CODE, { params: { id } }));
  const held = heldWhenLive(holder!);
  observe(other!);
  await system.advance(500);
  void push(pusher, CODE, 'closed', { params: { id: 1 } });
  await system.advance(500);
  held.length = 0;
  await system.server.restart();
  await system.advance(20_000);
  assert.deepEqual([holder!.state, other!.state], ['stale', 'live']);
  void push(pusher, CODE, 'open', { params: { id: 1 } });
  await system.advance(500);
  assert.deepEqual(held, ['open']);
});

for (const [where, address, options] of [
  ['on one dispatcher', CENTRE, VALUE],
  ['behind an edge', EDGE, VALUE],
  ['with a ring', CENTRE, {}],
] as const) {
  test(`a reader of the latest value keeps a lost pushed value as stale ${where}`, async () => {
    const service = { push: true, params: { properties: { id: { type: 'integer' } } }, ...options };
    const { system, advance } = await standalone(service);
    await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    const pusher = new Provider();
    pusher.attach(dial(system, CENTRE));
    const connection = dial(system, address);
    const client = new Client(connection);
    const [holder, other] = [1, 2].map((id) => latestOf(client, CODE, { id }, { decode: (each) => each.text() }));
    await advance(500);
    void push(pusher, CODE, 'closed', { params: { id: 1 } });
    await advance(500);
    const shown = new Set<string>();
    for (const event of ['status', 'change'] as const)
      holder!.on(event, () => shown.add(`${holder!.status} ${holder!.get('')}`));
    await system.kill(CENTRE);
    await system.start(CENTRE, [{ code: CODE, ...service }]);
    await advance(20_000);
    connection.session!.lost('cut');
    await advance(20_000);
    assert.deepEqual([[...shown], other!.status], [['stale closed'], 'live']);
    void push(pusher, CODE, 'open', { params: { id: 1 } });
    await advance(500);
    assert.deepEqual([holder!.status, holder!.get('')], ['live', 'open']);
  });
}

/** Starts a dispatcher and a provider whose warnings are recorded. */
async function logged(options: object) {
  const topology = await standalone(options);
  const warnings: string[] = [];
  const provider = new Provider({ log: { ...silentLog, warn: (_, text) => void warnings.push(text) } });
  const connection = dial(topology.system, CENTRE);
  provider.attach(connection);
  return { ...topology, provider, connection, warnings };
}

for (const [what, options, cure, provide] of [
  ['returns without its value', VALUE, NO_VALUE, (provider) => provider.provide(CODE, () => {})],
  ['never answers with its value', VALUE, NO_VALUE, (provider) => provider.provide(CODE, never)],
  ['never calls loaded()', TABLE, NO_ROWS, (provider) => provider.provide(CODE, () => {})],
  ['never calls replace()', TABLE, NO_ROWS, (provider) => provider.provideTable(CODE, () => {})],
] satisfies [string, object, RegExp, (provider: Provider) => unknown][]) {
  test(`a handler that ${what} causes one warning in each log, which is also the reason`, async () => {
    const { system, client, advance, provider, connection, warnings } = await logged(options);
    provide(provider);
    await advance(500);
    const [reader] = [1, 2].map((id) =>
      options === TABLE ? client().table(CODE, id) : latestOf(client(), CODE, id, {}),
    );
    await advance(30_000);
    assert.match(reader!.reason, cure);
    connection.session!.lost('cut');
    await advance(60_000);
    for (const log of [warnings, system.warnings]) assert.equal(log.filter((text) => cure.test(text)).length, 1);
  });
}

test('a load within loadWait, an outage, a feed of changes and a slow call cause no warning', async () => {
  for (const [options, handler, isCall] of [
    [{ ...TABLE, loadWait: '1m' }, () => {}, false],
    [TABLE, (run) => void run.stale('down'), false],
    [{ ...VALUE, loadWait: '0s' }, () => {}, false],
    [VALUE, never, true],
  ] satisfies [object, Handler, boolean][]) {
    const { system, client, advance, provider, warnings } = await logged(options);
    provider.provide(CODE, handler);
    if (isCall)
      client()
        .request(CODE, { timeoutMs: 60_000 })
        .catch(() => {});
    else client().subscribe(CODE, {}, () => {});
    await advance(30_000);
    assert.deepEqual([warnings, system.warnings], [[], []]);
  }
});
