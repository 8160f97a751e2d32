// An edge numbers the central events anew when it restarts, so its ring can hold those that a subscriber has had.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone } from '../../support/topologies.js';

const SECOND_EDGE = 'tcp://127.0.0.1:7420';
const RING = { keep: { ring: 100 } };
const UNINHERITED = { ...RING, linger: '1m', loadWait: '1s', limits: { maxKept: '1MiB' } };

const events = (lines: string[]) =>
  lines
    .map((line) => (line.startsWith('gap') ? 'gap' : line))
    .filter((line) => /^(gap|\d+)$/.test(line))
    .join(' ');

async function chain(options: object, atEdge: object = {}) {
  const { system, provide } = await standalone(options);
  const startEdge = (address = EDGE, upstream = CENTRE) =>
    system.start(address, [{ code: CODE, ...atEdge, providers: [relayTo(upstream)] }]);
  await startEdge();
  const runs = await provide();
  const send = async (...values: number[]) => {
    for (const value of values) runs.at(-1)!.respond(value);
    await system.advance(100);
  };
  const subscribe = async (address: string, more: object = {}) => {
    const subscription = new Client(system.dial(address)).subscribe(CODE, more);
    const lines = observe(subscription);
    await system.advance(1000);
    return { subscription, lines };
  };
  // This subscriber keeps the central stream open.
  await subscribe(CENTRE);
  const restartEdge = async (...missed: number[]) => {
    const stopped = system.dispatchers.get(EDGE)!.stop();
    await system.advance(1000);
    await stopped;
    await send(...missed);
    await startEdge();
    await system.advance(15_000);
  };
  return { startEdge, send, subscribe, restartEdge };
}

for (const [what, options, atEdge] of [
  ['an inherited ring', RING, {}],
  ['options of its own', RING, UNINHERITED],
] as const) {
  test(`an edge with ${what} repeats no event after a restart`, async () => {
    const { send, subscribe, restartEdge } = await chain(options, atEdge);
    const { lines } = await subscribe(EDGE);
    await send(1, 2, 3);
    await restartEdge(4);
    await send(5);
    assert.equal(events(lines), '1 2 3 gap 5');
    assert.equal(events((await subscribe(EDGE)).lines), '1 2 3 4 5');
  });
}

test('a subscriber that has had no event receives the ring of a restarted edge', async () => {
  const { subscribe, restartEdge } = await chain(RING);
  const { lines } = await subscribe(EDGE);
  await restartEdge(1, 2);
  assert.equal(events(lines), 'gap 1 2');
});

test('the second edge of a chain repeats no event after a restart of the first', async () => {
  const { startEdge, send, subscribe, restartEdge } = await chain(RING);
  await startEdge(SECOND_EDGE, EDGE);
  const { lines } = await subscribe(SECOND_EDGE);
  await send(1, 2);
  await restartEdge(3);
  await send(4);
  assert.equal(events(lines), '1 2 gap 4');
});

test('a subscriber that resumes at another edge gets a gap and no event twice', async () => {
  const { startEdge, send, subscribe } = await chain(RING);
  await startEdge(SECOND_EDGE);
  await subscribe(SECOND_EDGE);
  const { subscription } = await subscribe(EDGE);
  await send(1, 2);
  const { lines } = await subscribe(SECOND_EDGE, {
    start: { after: subscription.sequence, epoch: subscription.epoch },
  });
  await send(3);
  assert.equal(events(lines), 'gap 3');
});

test('a value is sent again after a restart of its edge', async () => {
  const { send, subscribe, restartEdge } = await chain({ keep: 'last' });
  const { lines } = await subscribe(EDGE);
  await send(1);
  await restartEdge(2);
  assert.equal(events(lines), '1 gap 2');
});
