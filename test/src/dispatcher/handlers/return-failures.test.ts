import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LaneDelivery, type LaneView, type ReturnHandler, returnHandler } from '@trunkline/dispatcher';
import { readU32 } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { withHandler } from './return-helpers.js';

function fail(): never {
  throw new Error('a bug');
}
const reject = async () => fail();
const deliver = () => {};
const GAP = 'gap handler';

const cases: Record<string, [handler: ReturnHandler, result: string, error?: RegExp]> = {
  'check throws': [{ check: fail, open: fail }, 'RETURN_HANDLER_NOT_ALLOWED'],
  'a lane fails to open': [returnHandler(fail), 'HANDLER_FAILED'],
  'a lane opens asynchronously': [returnHandler(reject as never), 'HANDLER_FAILED', /cannot be async/],
  'deliver throws': [{ open: () => ({ deliver: fail }) }, GAP],
  'deliver rejects': [{ open: () => ({ deliver: reject }) }, GAP],
  'onTimer throws': [{ open: (lane) => ({ deliver: () => lane.wake(1), onTimer: fail }) }, GAP],
  'flush throws': [{ open: () => ({ deliver, flush: fail }) }, GAP],
  'firstDelayed throws': [{ open: () => ({ deliver, firstDelayed: fail }) }, GAP],
  'a message handler rejects': [returnHandler(() => reject), GAP],
  'a message is sent late': [returnHandler((lane) => async (message) => lane.send(await message)), GAP, /lane.hold/],
  'a copy is sent': [returnHandler((lane) => (message) => lane.send({ ...message })), GAP, /neither current/],
  'a recipient is no member': [
    returnHandler((lane) => (message) => lane.send(message, [lane.members[1]!])),
    GAP,
    /recipients/,
  ],
  'hold is not enabled': [returnHandler((lane) => (message) => lane.hold(message, 1)), GAP, /second argument/],
  'a delay is invalid': [
    returnHandler((lane) => (message) => lane.hold(message, Number.NaN), { hold: 'all' }),
    GAP,
    /delay/,
  ],
};

for (const [what, [handler, result, error = /a bug/]] of Object.entries(cases)) {
  test(`the subscriber is told, and the log names the service and the handler, if ${what}`, async () => {
    const { system, send, seen, errors } = await withHandler(handler);
    if (result === GAP) {
      await send('a1');
      await system.advance(200);
      await send('a2!');
    }
    assert.equal(seen[0], result);
    assert.deepEqual(
      errors.map(({ service, code, handler }) => [service, code, handler]),
      [['plant', 1, 'custom']],
    );
    assert.match(String(errors[0]!.error), error);
  });
}

const fragile = returnHandler((lane) => (message) => (message.removed ? fail() : lane.send(message)));

test('one gap takes the place of adjacent failed messages, and the rest of the batch arrives', async () => {
  const { send, seen } = await withHandler(fragile);
  await send('a1 b- c- a2');
  assert.deepEqual(seen, ['a1', GAP, 'a2']);
});

test('a gap that is lost with the connection is reported after the reconnect', async () => {
  const { system, send, seen, link, reconnect } = await withHandler(fragile, { linger: '1m' });
  await send('a1');
  link.peer!.dropping = true;
  await send('b-');
  await reconnect();
  await system.advance(3000);
  assert.deepEqual(seen, ['a1', 'gap history']);
});

type Batch = Parameters<LaneDelivery['deliver']>;

const forward = (lane: LaneView, batch: Batch) => {
  for (const member of lane.members) member.send(...batch);
};
/** Creates a handler that throws at the end of each `deliver`. */
const failingAfter = (work: (lane: LaneView, batch: Batch) => void): ReturnHandler => ({
  open: (lane) => ({
    deliver(...batch) {
      work(lane, batch);
      fail();
    },
  }),
});

const calls: Record<string, [handler: ReturnHandler, result: string]> = {
  'throws after delivering': [failingAfter(forward), 'b'],
  'rejects after delivering': [
    { open: (lane) => ({ deliver: (...batch) => Promise.resolve(forward(lane, batch)).then(fail) }) },
    'b',
  ],
  'throws in flush while it holds nothing': [
    { open: (lane) => ({ deliver: (...batch) => forward(lane, batch), flush: fail }) },
    'b',
  ],
  'repeats one response and loses another': [
    failingAfter((lane, [buffer, start, , count]) => {
      for (let left = count; left > 0; left--) forward(lane, [buffer, start, start + readU32(buffer, start), 1]);
    }),
    'SESSION_LOST',
  ],
};

for (const [what, [handler, result]] of Object.entries(calls)) {
  test(`a call ${result === 'b' ? 'succeeds' : 'fails'} if its return handler ${what}`, async () => {
    const { system, send, end, errors } = await withHandler(handler, { returnHandlers: ['custom'] });
    const call = new Client(system.dial()).request(1, { params: 1 }).then(
      ({ key }) => key,
      ({ code }) => code,
    );
    await system.settle();
    await send('a1 a2 b3');
    await end();
    assert.equal(await call, result);
    assert.equal(errors[0]!.handler, 'custom');
  });
}

test('only the subscribers that a failing handler has not reached get a gap', async () => {
  const { send, seen, subscribe } = await withHandler(failingAfter((lane, batch) => lane.members[0]!.send(...batch)));
  const second = await subscribe();
  await send('a1');
  assert.deepEqual([seen, second.seen], [['a1'], [GAP]]);
});

test('a response that was held before a reconnect and lost after it causes a gap', async () => {
  const handler: ReturnHandler = {
    open: (lane) => ({ deliver: () => lane.wake(4000), firstDelayed: () => 1, onTimer: fail }),
  };
  const { system, send, seen, reconnect } = await withHandler(handler, { linger: '1m' });
  await send('a1');
  await reconnect();
  await system.advance(5000);
  assert.equal(seen.at(-1), GAP);
});
