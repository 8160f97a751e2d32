import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HEADER_BYTES, payload, Type, writeHeader } from '@trunkline/proto/internal';
import { MemoryRuntime } from '../support/memory-link.js';
import { Pair } from './session-ends.js';

const LONG = 8_000_000;

test('announces a large batch in a heartbeat', async () => {
  const pair = await new Pair(new MemoryRuntime(), { heartbeat: 1000 }).open({ credit: 2 * LONG });
  const message = new Uint8Array(LONG);
  writeHeader(message, 0, LONG, { type: Type.RESPONSE, code: 1 });
  const short = new Uint8Array(HEADER_BYTES);
  writeHeader(short, 0, HEADER_BYTES, { type: Type.RESPONSE, code: 1 });
  pair.session.sendData(short, 0, short.length, 1);
  pair.session.sendData(message, 0, LONG, 1);
  await pair.world.advance(1000);
  assert.deepEqual(
    pair.peer.payloads(Type.HEARTBEAT, payload.heartbeat).map(({ batches, nextBytes }) => [batches, nextBytes]),
    [
      [1, LONG],
      [3, 0],
    ],
  );
});

test('extends the liveness timeout for an announced large batch, but not indefinitely', async () => {
  const pair = await new Pair(new MemoryRuntime(), { livenessFactor: 3 }).open({ heartbeatMs: 2000 });
  pair.peer.send({ type: Type.HEARTBEAT }, payload.heartbeat.encode({ batches: 0, nextBytes: LONG }));
  await pair.world.advance(30_000);
  assert.equal(pair.session.state, 'open');
  await pair.world.advance(10_000);
  assert.equal(pair.closed?.code, 'SESSION_LOST');
});

test('restarts the liveness timeout when a busy peer responds', async () => {
  const pair = await new Pair(new MemoryRuntime(), { livenessFactor: 3, patience: 60_000 }).open({ heartbeatMs: 1000 });
  await pair.world.advance(10_000);
  assert.equal(pair.session.busy, true);
  pair.beat(0);
  await pair.world.settle();
  assert.deepEqual([pair.session.busy, pair.session.credit], [false, 1000]);
  await pair.world.advance(3500);
  assert.equal(pair.session.busy, true);
  await pair.world.advance(60_000);
  assert.equal(pair.closed?.code, 'SESSION_LOST');
});

test('where timers may be delayed, a heartbeat that is nearly due is sent when the peer sends one', async () => {
  for (const mayDelayTimers of [true, false]) {
    const pair = await new Pair(new MemoryRuntime(), { heartbeat: 1000 }, { mayDelayTimers }).open();
    const answers = [];
    for (const [batches, ms] of [100, 890].entries()) {
      await pair.world.advance(ms);
      pair.beat(batches);
      await pair.world.settle();
      answers.push(pair.peer.take());
    }
    assert.deepEqual(answers, [[], mayDelayTimers ? ['HEARTBEAT'] : []]);
  }
});
