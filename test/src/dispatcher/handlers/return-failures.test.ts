import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ReturnHandler, returnHandler } from '@trunkline/dispatcher';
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
