// What happens to the retained state when `failoverAfter` moves a stream between `provide` handlers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription } from '@trunkline/publisher/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { CODE, type StartTopology, standalone, topologies } from '../../support/topologies.js';

const TABLE = { keep: 'lastPerKey', failoverAfter: '3s' };
const accept = () => {};

function send(request: Subscription, ...keys: string[]): void {
  for (const key of keys) request.respond(1, { key });
}

/** Opens a table with the keys `a` and `b`, and lets it move to a standby that has yet to respond. */
async function failedOver(start: StartTopology, options: object = {}, isReported = true) {
  const { provide, client, advance } = await start({ ...TABLE, ...options }, { keep: TABLE.keep });
  const primary = await provide(accept);
  const standby = await provide(accept);
  const table = client().table(CODE);
  await advance(500);
  send(primary[0]!, 'a', 'b');
  if (!('loadWait' in options)) primary[0]!.loaded();
  await advance(5000);
  const keys = () => [...table.keys()].sort().join();
  assert.deepEqual([table.status, keys()], ['live', 'a,b']);
  const liveWith: string[] = [];
  table.on('status', (status) => status === 'live' && liveWith.push(keys()));
  if (isReported) primary[0]!.stale('down');
  await advance(isReported ? 3500 : 8500);
  return { advance, table, keys, liveWith, standby: standby[0]! };
}

for (const [where, start] of topologies) {
  for (const [outage, options, isReported] of [
    ['a reported outage', {}, true],
    ['silence', { staleAfter: '10s' }, false],
  ] as const) {
    test(`after ${outage}, a table loses the rows that the standby omits before it is live ${where}`, async () => {
      const { advance, liveWith, standby } = await failedOver(start, options, isReported);
      send(standby, 'a');
      standby.loaded();
      await advance(5000);
      assert.deepEqual(liveWith, ['a']);
    });
  }

  test(`a table stays stale until the standby has completed it ${where}`, async () => {
    const { advance, table, keys, liveWith, standby } = await failedOver(start);
    send(standby, 'c');
    await advance(30_000);
    assert.deepEqual([table.status, keys()], ['stale', 'a,b']);
    standby.loaded();
    await advance(5000);
    assert.deepEqual(liveWith, ['c']);
  });

  test(`a table with a loadWait of 0 keeps its rows ${where}`, async () => {
    const { advance, table, keys, standby } = await failedOver(start, { loadWait: '0s' });
    send(standby, 'c');
    await advance(5000);
    assert.deepEqual([table.status, keys()], ['live', 'a,b,c']);
  });

  test(`a standby without rows empties the table by calling loaded() ${where}`, async () => {
    const { advance, liveWith, standby } = await failedOver(start);
    standby.loaded();
    await advance(1000);
    assert.deepEqual(liveWith, ['']);
  });
}

test('a last value stays stale until the standby responds', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, keep: 'last' });
  const primary = await provide((request) => void request.respond(1));
  const standby = await provide(accept);
  const value = latestOf(client(), CODE, undefined, {});
  await advance(500);
  primary[0]!.stale('down');
  await advance(30_000);
  assert.equal(value.status, 'stale');
  standby[0]!.respond(2);
  await advance(100);
  assert.equal(value.status, 'live');
});

test('a table with a loadWait of 0 keeps its rows when its only provider starts over', async () => {
  const { provide, client, advance } = await standalone({ ...TABLE, retry: true, loadWait: '0s' });
  const requests = await provide(accept);
  const table = client().table(CODE);
  await advance(500);
  send(requests[0]!, 'a');
  await advance(5000);
  requests[0]!.stale('down');
  await advance(10_000);
  requests[0]!.end({ code: 'REFUSED', retryable: true });
  await advance(2000);
  send(requests[1]!, 'b');
  await advance(5000);
  assert.deepEqual([table.status, ...table.keys()], ['live', 'a', 'b']);
});
