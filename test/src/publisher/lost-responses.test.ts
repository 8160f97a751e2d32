import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { Provider, response, type Subscription } from '@trunkline/publisher/core';
import { MemorySystem, record } from '../support/memory-system.js';

const WINDOW = 65_536;
const ROW = 'x'.repeat(1000);
/** A number of rows that fits in the buffer for initial responses, and one that does not. */
const [MANY, TOO_MANY] = [400, 700];

async function start(service: object = {}) {
  const system = await MemorySystem.start([{ code: 1, ...service }], { session: { receiveWindow: WINDOW } });
  return { system, provider: system.provider(), client: system.client() };
}

function sendRows(subscription: Subscription, count: number): void {
  for (let index = 0; index < count; index++) subscription.respond(ROW, { key: `${index}` });
}

const summary = (lines: string[]) => ({
  rows: lines.filter((line) => line === ROW).length,
  others: lines.filter((line) => line !== ROW && line !== 'live'),
});

test('plain loops get their initial keys through, however busy the other streams are', async () => {
  const { system, provider, client } = await start({ keep: 'lastPerKey' });
  const tables = [1, 2, 3, 4, 5, 6].map((params) => client.table(1, params, { decode: () => 0 }));
  const sizes: number[] = [];
  for (const table of tables) table.on('status', (status) => status === 'live' && sizes.push(table.size));
  await system.settle();
  provider.provide(1, (subscription) => sendRows(subscription, MANY));
  await system.advance(1000);
  assert.deepEqual(sizes, Array(6).fill(MANY));
});

for (const [what, count, streams] of [
  ['a large state', MANY, 1],
  ['the large states of other streams', MANY, 6],
  ['a loop that waits for credit', 3000, 1],
] as const) {
  test(`changes that wait behind ${what} do not start the load over`, async () => {
    const { system, provider, client } = await start({ keep: 'lastPerKey', limits: { maxKept: '64MiB' } });
    const runs: Subscription[] = [];
    const change = () => {
      for (const run of runs) run.respond('change', { key: 'changing' });
    };
    const tables = Array.from({ length: streams }, (_, params) => client.table(1, params, { decode: () => 0 }));
    await system.settle();
    provider.provide(1, async (subscription) => {
      runs.push(subscription);
      for (let index = 0; index < count && subscription.params !== 1; index++) {
        while (!subscription.respond(ROW, { key: `${index}` })) {
          const drained = subscription.drained();
          if (index > TOO_MANY) change();
          await drained;
        }
      }
      subscription.loaded();
      change();
    });
    await system.advance(20_000);
    assert.deepEqual([runs.length, tables[0]!.size], [streams, count + 1]);
    for (const table of tables) assert.equal(table.status, 'live');
  });
}

test('a table whose initial keys exceed the buffer is never live', async () => {
  const { system, provider, client } = await start({ keep: 'lastPerKey' });
  provider.provide(1, (subscription) => sendRows(subscription, TOO_MANY));
  const table = client.table(1, undefined, { decode: () => 0 });
  const statuses = new Set<string>();
  table.on('status', (status) => statuses.add(status));
  await system.advance(60_000);
  assert.deepEqual([statuses.has('live'), table.status], [false, 'loading']);
  assert.match(table.reason, /lost/);
});

test('an answer that fits in the buffer is whole, although its handler ends it at once', async () => {
  const { system, provider, client } = await start({ cache: '1m', deadline: '1h' });
  provider.provide(1, (subscription) => {
    sendRows(subscription, MANY);
    subscription.end();
  });
  const lines = record(client.subscribe(1));
  await system.advance(1000);
  assert.deepEqual(summary(lines), { rows: MANY, others: ['end COMPLETED'] });
});

test('a truncated answer ends with an error and is not cached', async () => {
  const { system, provider, client } = await start({ cache: '1m', deadline: '1h' });
  let calls = 0;
  provider.provide(1, (subscription) => {
    calls++;
    sendRows(subscription, TOO_MANY);
    subscription.end();
  });
  for (const expected of [1, 2]) {
    const lines = record(client.subscribe(1));
    await system.advance(2000);
    assert.deepEqual([summary(lines).others, calls], [['gap 0 source', 'end SESSION_LOST'], expected]);
  }
});

test('a handler that loses responses is logged once', async () => {
  const { system, client } = await start();
  const warnings: string[] = [];
  const provider = new Provider({ log: { ...silentLog, warn: (_fields, message) => void warnings.push(message) } });
  provider.attach(system.dial({}, system.server.providerNetwork));
  provider.provide(1, (subscription) => sendRows(subscription, TOO_MANY));
  for (const params of [1, 2]) client.subscribe(1, { params }, () => {});
  await system.advance(5000);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0]!, /^service 1 has lost responses.*drained\(\)/);
});

test('a refused response becomes a gap even if the handler sends nothing more', async () => {
  const { system, provider, client } = await start();
  provider.provide(1, (subscription) => {
    while (subscription.respond(ROW));
  });
  const lines = record(client.subscribe(1));
  await system.advance(2500);
  assert.deepEqual(summary(lines).others, ['gap 0 source']);
});

for (const [how, wait] of [
  ['drained', (subscription: Subscription) => subscription.drained()],
  ['a timer', (_: Subscription, system: MemorySystem) => system.sleep(50)],
] as const) {
  test(`a handler that retries after ${how} causes no gap`, async () => {
    const { system, provider, client } = await start();
    provider.provide(1, async (subscription) => {
      for (let index = 0; index < 3000; index++)
        while (!subscription.respond(ROW, { key: `${index}` })) await wait(subscription, system);
      subscription.end();
    });
    const lines = record(client.subscribe(1));
    await system.advance(10_000);
    assert.deepEqual(summary(lines), { rows: 3000, others: ['end COMPLETED'] });
  });
}

test('close sends the buffered responses first', async () => {
  const { system, provider, client } = await start();
  provider.provide(1, (subscription) => {
    sendRows(subscription, MANY);
    subscription.end();
    queueMicrotask(() => void provider.close());
  });
  const lines = record(client.subscribe(1));
  await system.advance(2000);
  assert.deepEqual(summary(lines), { rows: MANY, others: ['end COMPLETED'] });
});

test('a boolean is the final response, unless it is the result of a method', async () => {
  const { system, provider, client } = await start();
  provider.provide(1, async (subscription) => {
    const isSent = subscription.respond('progress');
    if (subscription.params === 'incidental') return isSent;
    if (subscription.params === 'wrapped') return response(false, {});
    await system.sleep(100);
    return true;
  });
  const seen = ['later', 'wrapped', 'incidental'].map((params) => record(client.subscribe(1, { params })));
  await system.advance(1000);
  assert.deepEqual(
    seen.map((lines) => lines.slice(1).join()),
    ['progress,true,end COMPLETED', 'progress,false,end COMPLETED', 'progress'],
  );
});
