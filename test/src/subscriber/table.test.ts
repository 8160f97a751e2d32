import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { Table } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { MemorySystem } from '../support/memory-system.js';

/** Starts a provider that serves `source`. */
async function start(service: object = {}) {
  const system = await MemorySystem.start([{ code: 1, keep: 'lastPerKey', ...service }]);
  const source = new Map<string, unknown>([
    ['a', 1],
    ['b', 2],
  ]);
  const requests: Request[] = [];
  const provider = system.provider();
  provider.provide(1, (request) => {
    requests.push(request);
    for (const [key, value] of source) request.respond(value, { key });
  });
  const set = (key: string, value: unknown) => {
    if (value === undefined) source.delete(key);
    else source.set(key, value);
    requests.at(-1)!.respond(value, { key, removed: value === undefined });
    return system.settle();
  };
  return { system, source, requests, provider, set, client: system.client() };
}

const rows = (table: Table) => Object.fromEntries(table);

/** Records each status with the contents at that time. */
function watch(table: Table): string[] {
  const seen: string[] = [];
  table.on('status', (status) => {
    const line = `${status} ${JSON.stringify(rows(table))}`;
    if (seen.at(-1) !== line) seen.push(line);
  });
  table.on('error', ({ code }) => seen.push(code));
  return seen;
}

test('a table applies the snapshot, changes and tombstones, and reports the changed keys', async () => {
  const { system, client, set } = await start();
  system.client().subscribe(1, {}, () => {});
  await system.settle();
  const table = client.table(1);
  const changes: string[] = [];
  table.on('change', (keys) => changes.push([...keys].join()));
  const ready = table.ready();
  assert.equal(table.status, 'loading');
  await system.settle();
  await ready;
  assert.deepEqual([table.status, table.reason, rows(table)], ['live', '', { a: 1, b: 2 }]);
  await set('c', 3);
  await set('a', undefined);
  assert.deepEqual(changes, ['a,b', 'c', 'a']);
  assert.deepEqual([table.size, table.get('c'), table.has('a')], [2, 3, false]);
  assert.deepEqual([...table.keys(), ...table.values()], ['b', 'c', 2, 3]);
  await table.close();
  assert.deepEqual([table.status, table.error, table.size, client.counts.subscriptions], ['ended', undefined, 2, 0]);
  await assert.rejects(table.ready(), { code: 'CLOSED' });
});

test('a key whose value leaves the filter is deleted', async () => {
  const { system, client, set } = await start();
  const table = client.table(1, undefined, { filter: 'body < 5' });
  await system.settle();
  await set('a', 9);
  assert.deepEqual(rows(table), { b: 2 });
});

test('after a gap, a table is stale until the provider has sent its state again', async () => {
  const { system, client, requests, source } = await start({ linger: '0s' });
  const table = client.table(1);
  await system.settle();
  const seen = watch(table);
  source.delete('a');
  requests[0]!.gap();
  await system.settle();
  assert.match(table.reason, /lost/);
  await system.advance(2000);
  assert.deepEqual(seen, ['stale {"a":1,"b":2}', 'live {"b":2}']);
  assert.deepEqual([requests.length, client.counts.subscriptions], [2, 1]);
});

test('a table keeps its values while the dispatcher restarts, and then drops the keys that are gone', async () => {
  const { system, client, source } = await start();
  const table = client.table(1);
  await system.settle();
  const seen = watch(table);
  source.delete('a');
  source.set('c', 3);
  await system.server.restart();
  await system.advance(6000);
  assert.equal(seen[0], 'stale {"a":1,"b":2}');
  assert.deepEqual([table.status, rows(table)], ['live', { b: 2, c: 3 }]);
});

test('a table is stale while its provider reports an outage', async () => {
  const { system, client, requests, set } = await start();
  const table = client.table(1);
  await system.settle();
  requests[0]!.stale('the exchange is closed');
  await system.settle();
  assert.deepEqual([table.status, table.reason], ['stale', 'the exchange is closed']);
  await set('a', 5);
  assert.equal(table.status, 'live');
});

test('a table with an incomplete snapshot is never live, and retries with backoff', async () => {
  const { system, client } = await start({ keep: { lastPerKey: 1 } });
  system.client().subscribe(1, {}, () => {});
  await system.settle();
  let snapshots = 0;
  const table = client.table(1, undefined, { decode: (message) => ++snapshots && message.json() });
  const seen = watch(table);
  await system.advance(60_000);
  assert.deepEqual(seen, ['stale {"b":2}']);
  assert.ok(snapshots >= 5 && snapshots <= 12, `${snapshots} snapshots`);
});

test('a service that does not retain its keys cannot be read as a table, also after a reload', async () => {
  const { system, client } = await start();
  const table = client.table(1);
  const seen = watch(table);
  await system.settle();
  system.server.reload(configure([{ code: 1, keep: 'last' }]));
  await system.advance(2000);
  assert.deepEqual([table.status, seen.includes('OPTION_INVALID')], ['ended', true]);
  const refused = assert.rejects(client.table(1).ready(), { code: 'OPTION_INVALID', message: /lastPerKey/ });
  await system.settle();
  await refused;
  assert.equal(client.counts.subscriptions, 0);
});

test('a table subscribes again after a retryable failure, and ends after any other', async () => {
  const { system, client, requests } = await start();
  const table = client.table(1);
  await system.settle();
  const seen = watch(table);
  requests[0]!.end({ code: 'REFUSED', retryable: true });
  await system.advance(1000);
  assert.deepEqual([seen[0], table.status], ['stale {"a":1,"b":2}', 'live']);
  requests[1]!.end({ code: 'REFUSED', message: 'no more' });
  await system.settle();
  assert.deepEqual([table.status, table.error?.code, table.reason], ['ended', 'REFUSED', 'no more']);
});

test('the backoff of an outage does not delay a later reload, but that of repeated failures does', async () => {
  const system = await MemorySystem.start([{ code: 1, keep: 'lastPerKey' }]);
  const failure = { code: 'REFUSED', retryable: true } as const;
  const requests: Request[] = [];
  let isDown = false;
  system.provider().provide(1, (request) => {
    requests.push(request);
    if (isDown) request.end(failure);
    else request.respond(1, { key: 'a' });
  });
  const table = system.client().table(1);
  await system.settle();
  const fail = async () => {
    requests.at(-1)!.end(failure);
    await system.settle();
  };
  const timeUntilLive = async () => {
    let ms = 0;
    for (; table.status !== 'live'; ms += 100) await system.advance(100);
    return ms;
  };
  isDown = true;
  await fail();
  await system.advance(60_000);
  isDown = false;
  await timeUntilLive();
  await fail();
  assert.ok((await timeUntilLive()) <= 1000);
  for (let round = 0; round < 5; round++) await fail().then(timeUntilLive);
  await fail();
  assert.ok((await timeUntilLive()) >= 10_000);
});

test('a stream that completes leaves a final table, unless it had a gap', async () => {
  for (const hasGap of [false, true]) {
    const { system, client, requests } = await start();
    const table = client.table(1);
    watch(table);
    await system.settle();
    if (hasGap) requests[0]!.gap();
    requests[0]!.end();
    await system.advance(1000);
    const outcome = await table.ready().catch(({ code }: TrunklineError) => code);
    assert.deepEqual([table.status, outcome, table.size], ['ended', hasGap ? 'SESSION_LOST' : undefined, 2]);
  }
});

test('a value that cannot be decoded makes the table stale until the key has another', async () => {
  const { system, client, set } = await start();
  const table = client.table(1);
  const texts = client.table(1, undefined, { decode: (message) => message.text() });
  await system.settle();
  const seen = watch(table);
  await set('a', 'not JSON');
  assert.deepEqual([texts.status, texts.get('a')], ['live', 'not JSON']);
  await set('a', 7);
  assert.deepEqual(seen, ['BODY_INVALID', 'stale {"b":2}', 'live {"b":2,"a":7}']);
});

test('a table ends with maxKeys, its signal and its client, even while it waits to retry', async () => {
  const { system, client, requests, set } = await start();
  const controller = new AbortController();
  const tables = [{ maxKeys: 2 }, { signal: controller.signal }, {}].map((more) => client.table(1, undefined, more));
  tables.forEach(watch);
  await system.settle();
  await set('c', 3);
  requests[0]!.end({ code: 'REFUSED', retryable: true });
  await system.settle();
  controller.abort();
  assert.equal(tables[1]!.status, 'ended');
  void client.close();
  await system.advance(5000);
  assert.deepEqual(
    tables.map(({ status, error }) => `${status} ${error?.code}`),
    ['ended LIMIT_EXCEEDED', 'ended undefined', 'ended undefined'],
  );
  assert.equal(requests.length, 1);
});

test('invalid options of a table throw and leave nothing behind', async () => {
  const { client } = await start();
  for (const options of [{ decode: 1 }, { maxKeys: 0 }, { rate: 0 }, { overflow: 'x' }, { filter: 1 }, null])
    assert.throws(() => client.table(1, undefined, options as object), { code: 'OPTION_INVALID' });
  assert.throws(() => client.table(1, new Set()), { code: 'PARAMS_INVALID' });
  assert.equal(client.counts.subscriptions, 0);
});
