// A subscriber that resumes at another copy of the central ring gets a gap, and then each missed event once.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone } from '../../support/topologies.js';

const SECOND_EDGE = 'tcp://127.0.0.1:7420';
const RING = { keep: { ring: 100 } };

const events = (lines: string[]) => lines.filter((line) => /^\d/.test(line)).join(' ');

async function start(options: object = RING) {
  const { system, provide } = await standalone(options);
  const startEdge = (address = EDGE, upstream = CENTRE) =>
    system.start(address, [{ code: CODE, providers: [relayTo(upstream)] }]);
  await startEdge();
  const runs = await provide((run) => void run.live());
  const send = async (...values: number[]) => {
    for (const value of values) runs.at(-1)!.respond(value, { tag: value % 2 === 0 ? 'even' : 'odd' });
    await system.advance(200);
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
  return { system, runs, startEdge, send, subscribe, restartEdge };
}

for (const options of [RING, { ...RING, serves: 'events' }, { keep: { ring: 3 } }]) {
  test(`restarts of an edge neither repeat nor lose an event of ${JSON.stringify(options)}`, async () => {
    const { send, subscribe, restartEdge } = await start(options);
    const { lines } = await subscribe(EDGE);
    const filtered = await subscribe(EDGE, { filter: 'tag == "even"' });
    // The gap before the first event has no sequence number at the central dispatcher.
    await restartEdge();
    await send(1, 2, 3);
    await restartEdge(4, 5);
    await send(6);
    await restartEdge();
    await restartEdge(7, 8);
    assert.deepEqual([events(lines), events(filtered.lines)], ['1 2 3 4 5 6 7 8', '2 4 6 8']);
  });
}

test('the gaps in a ring do not shift the position', async () => {
  const { runs, send, subscribe, restartEdge } = await start();
  const sendWithGap = async (before: number, after: number) => {
    await send(before);
    runs[0]!.gap();
    await send(after);
  };
  await sendWithGap(1, 2);
  const { lines } = await subscribe(EDGE);
  await sendWithGap(3, 4);
  await restartEdge(5);
  await sendWithGap(6, 7);
  await restartEdge(8);
  assert.equal(events(lines), '1 2 3 4 5 6 7 8');
  assert.equal(events((await subscribe(EDGE)).lines), '1 2 3 4 5 6 7 8');
});

test('a subscriber resumes at another edge with a gap, and at its own without one', async () => {
  const { runs, startEdge, send, subscribe } = await start();
  await startEdge(SECOND_EDGE);
  await send(1);
  const { subscription } = await subscribe(EDGE);
  await send(2);
  runs[0]!.gap();
  await send(3);
  const position = { start: { after: subscription.sequence, epoch: subscription.epoch } };
  await send(4);
  assert.deepEqual((await subscribe(EDGE, position)).lines, ['live', '4']);
  const { lines } = await subscribe(SECOND_EDGE, position);
  assert.deepEqual([events(lines), lines.some((line) => line.startsWith('gap'))], ['4', true]);
});

test('the second edge of a chain repeats no event after a restart of the first', async () => {
  const { startEdge, send, subscribe, restartEdge } = await start();
  await startEdge(SECOND_EDGE, EDGE);
  const { lines } = await subscribe(SECOND_EDGE);
  await send(1, 2);
  await restartEdge(3);
  await send(4);
  assert.equal(events(lines), '1 2 3 4');
});

test('a position in an earlier central stream skips no event of the current one', async () => {
  const { system, runs, send, subscribe } = await start();
  const { subscription } = await subscribe(EDGE);
  await send(1, 2);
  const position = { start: { after: subscription.sequence, epoch: subscription.epoch } };
  await system.kill(CENTRE);
  await system.start(CENTRE, [{ code: CODE, ...RING }]);
  await system.advance(15_000);
  assert.equal(runs.length, 2);
  await send(3, 4, 5);
  await system.start(SECOND_EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  assert.equal(events((await subscribe(SECOND_EDGE, position)).lines), '3 4 5');
});
