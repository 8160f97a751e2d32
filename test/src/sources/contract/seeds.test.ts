import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertContract } from './agreement.js';
import { kinds } from './scenario.js';
import { simulateSource } from './simulation.js';

for (const kind of kinds)
  test(`2 seeds keep the contract of sources: ${kind}`, () => assertContract(kind, 2, ['recovery']));

test('a token that a frozen runner reads late does not replace that of its successor', async () => {
  assert.equal((await simulateSource('batch', 331)).failure, undefined);
});

test('a poll that waits for its turn again after the renewal of a token becomes stale in time', async () => {
  assert.equal((await simulateSource('batch', 444)).failure, undefined);
});

test('an overdue stream is stale while its failed batch is split', async () => {
  assert.equal((await simulateSource('batch', 447)).failure, undefined);
});

test('a value that a reload has held back is not current after a reconnection', async () => {
  assert.equal((await simulateSource('sse', 5)).failure, undefined);
});

test('a value that an unreadable message has discarded is not complete for a later reader', async () => {
  assert.equal((await simulateSource('sse-ids', 1)).failure, undefined);
  assert.equal((await simulateSource('sse', 8)).failure, undefined);
});

test('a crash after a reload does not skip the value whose event ID was saved', async () => {
  assert.equal((await simulateSource('sse-ids', 12)).failure, undefined);
});

test('a bucket that lacks a token only by a rounding error does not cause a busy loop', async () => {
  assert.equal((await simulateSource('sse-topics', 45)).failure, undefined);
});

test('a request that has waited for a token obeys a pause that has begun meanwhile', async () => {
  assert.equal((await simulateSource('sse-ids', 98)).failure, undefined);
  assert.equal((await simulateSource('table', 455)).failure, undefined);
});

test('a list with pages is not live with a row from before a reload and a takeover', async () => {
  assert.equal((await simulateSource('pages', 213)).failure, undefined);
});

test('a seed of the contract replays identically, with and without a trace', async () => {
  const fixed = { routes: [true, true], hasOAuth: true, troubles: ['down', 'stop runner'] as const };
  const lines: string[] = [];
  const traced = await simulateSource('websocket', 1, { fixed, print: (line) => lines.push(line) });
  assert.notEqual((await simulateSource('websocket', 2, { fixed })).fingerprint, traced.fingerprint);
  assert.deepEqual(await simulateSource('websocket', 1, { fixed }), traced);
  assert.ok(lines.some((line) => line.includes('CALM')));
});
