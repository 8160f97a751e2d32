import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Timer } from '@trunkline/proto/internal';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/client.js';
import { MemoryRelays } from '../../support/memory-relays.js';
import { CENTRE } from '../../support/topologies.js';

const [VALUE, EVENTS] = [1, 2];

test("a page's value keeps up beside the backlog of its slow handler on a thin link", async () => {
  const system = new MemoryRelays();
  const { runtime } = system;
  await system.start(CENTRE, [{ code: VALUE, keep: 'last' }, { code: EVENTS }]);
  const provider = new Provider();
  provider.attach(system.dial(CENTRE));
  const runs = new Map<number, Subscription>();
  for (const code of [VALUE, EVENTS]) provider.provide(code, (run) => void runs.set(code, run));
  await system.advance(100);
  runtime.pageSpeed = 50_000;
  const page = new Client(system.dial(CENTRE));
  const value = latestOf<number>(page, VALUE, undefined, {});
  // The handler stalls until its subscription has been throttled, and is faster than the link from then on.
  let isThrottled = false;
  page.on('slow', () => {
    isThrottled = true;
  });
  const pause = () => new Promise((onTimer) => runtime.timers.start(new Timer({ onTimer }), 200));
  page.subscribe(EVENTS, {}, async () => {
    do await pause();
    while (!isThrottled);
  });
  await system.advance(1000);
  let oldest = 0;
  for (let step = 0; step < 300; step++) {
    runs.get(VALUE)!.respond(runtime.time);
    runs.get(EVENTS)!.respond(new Uint8Array(20_000));
    await system.advance(200);
    if (value.status === 'live') oldest = Math.max(oldest, runtime.time - value.get('')!);
  }
  assert.deepEqual([isThrottled, value.status], [true, 'live']);
  assert.ok(oldest < 5000, `a live value was ${oldest} ms old`);
});
