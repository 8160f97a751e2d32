import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider, type Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { record } from '../../support/memory-system.js';

const CENTRE = 'tcp://127.0.0.1:7400';
const EDGE = 'tcp://127.0.0.1:7401';
const PADDING = 'x'.repeat(10_000);

/** An edge whose link carries 30 kB/s, and a client next to it. */
async function startEdge() {
  const world = new MemoryRelays();
  const { runtime } = world;
  await world.start(CENTRE, [{ code: '1-3' }]);
  runtime.pageSpeed = 30_000;
  await world.start(EDGE, [{ code: '1-3', providers: [relayTo(CENTRE)] }]);
  await world.advance(200);
  runtime.pageSpeed = undefined;
  const runs = new Map<number, Subscription>();
  const provider = new Provider();
  for (const code of [1, 2, 3]) provider.provide(code, (run) => void runs.set(code, run));
  provider.attach(world.dial(CENTRE));
  const client = new Client(world.dial(EDGE));
  let shown = 0;
  let sent = 0;
  const busy = client.subscribe(1, {}, (message) => {
    shown = (message.json() as { sent: number }).sent;
  });
  await world.advance(500);
  /** Sends 10 kB per interval. Returns the largest number of intervals by which the live stream has lagged. */
  const send = async (count: number, interval: number) => {
    let lag = 0;
    for (let index = 0; index < count; index++) {
      runs.get(1)!.respond({ sent: ++sent, PADDING });
      await world.advance(interval);
      if (busy.state === 'live') lag = Math.max(lag, sent - shown);
    }
    return lag;
  };
  /** Sends a message that keeps the link silent for 5 seconds. */
  const sendLarge = () => runs.get(1)!.respond({ sent: ++sent, padding: PADDING.repeat(15) });
  return { world, client, busy, send, sendLarge, missing: () => sent - shown };
}

test('all streams of a relay are stale while its link is behind, and live once it has caught up', async () => {
  const { world, client, busy, send, missing } = await startEdge();
  const quiet = client.subscribe(2);
  const events = record(quiet);
  await world.advance(500);
  const lag = await send(200, 100);
  assert.ok(lag <= 90, `live although ${lag / 10} s behind`);
  assert.deepEqual([busy.state, quiet.state], ['stale', 'stale']);
  assert.match(events.at(-1)!, /stale/);

  const late = client.subscribe(3);
  const states = record(late);
  while (late.state === 'pending') await send(10, 100);
  assert.deepEqual(
    states.filter((line) => line.includes('live')),
    [],
  );

  while (missing() > 0) await world.advance(1000);
  await world.advance(3000);
  assert.deepEqual([busy.state, quiet.state, late.state], ['live', 'live', 'live']);
});

test('a relay whose link keeps up stays live', async () => {
  const { busy, send } = await startEdge();
  const events = record(busy);
  assert.equal(await send(60, 400), 0);
  assert.deepEqual(
    events.filter((line) => line.includes('stale')),
    [],
  );
});

test('a link that falls silent while it is behind makes its streams stale before anything else arrives', async () => {
  const { world, busy, send, sendLarge, missing } = await startEdge();
  await send(12, 100);
  sendLarge();
  await world.advance(6500);
  assert.deepEqual([busy.state, missing()], ['stale', 1]);
  await world.advance(3000);
  assert.deepEqual([busy.state, missing()], ['live', 0]);
});

test('a link that catches up after a delay of 4 seconds stays live', async () => {
  const { world, busy, send } = await startEdge();
  const events = record(busy);
  await send(16, 100);
  await world.advance(20_000);
  assert.deepEqual(
    events.filter((line) => line.includes('stale')),
    [],
  );
});
