import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LONGEST_TURN } from '@trunkline/proto/internal';
import { settingsOf, type TransportOptions } from '../../../../proto/dist/transports/settings.js';
import { SocketStep } from '../../../../proto/dist/transports/step.js';

/** Creates a `SocketStep` with a mock clock, and records the number of batches in each finished step. */
function made(t: TestContext, options: TransportOptions = {}) {
  let now = 1000;
  t.mock.method(performance, 'now', () => now);
  const received: number[] = [];
  const settings = { ...settingsOf(options), received: (bytes: number) => void received.push(bytes) };
  const ends: number[] = [];
  let batches = 0;
  const owner = {
    stepEnd() {
      ends.push(batches);
      batches = 0;
    },
  };
  const step = new SocketStep(owner, settings);
  const take = (bytes: number) => {
    step.begin();
    batches++;
    step.took(bytes);
  };
  return { step, take, ends, received, owner, settings, pass: (ms: number) => (now += ms) };
}

test('groups the batches of one event-loop iteration into one step', async (t) => {
  const { take, ends, received } = made(t);
  for (let count = 0; count < 5; count++) take(10);
  assert.deepEqual(ends, []);
  await nextTurn();
  assert.deepEqual([ends, received], [[5], [50]]);
  await nextTurn();
  assert.deepEqual(ends, [5], 'an iteration without batches ends no step');
  take(1);
  await nextTurn();
  assert.deepEqual(
    [ends, received],
    [
      [5, 1],
      [50, 1],
    ],
  );
});

test('ends a step at its batch limit or byte limit', async (t) => {
  const { take, ends, received } = made(t, { stepBatches: 3, stepBytes: 100 });
  for (let count = 0; count < 7; count++) take(1);
  assert.deepEqual(ends, [3, 3]);
  take(98);
  take(0);
  assert.deepEqual(ends, [3, 3, 3]);
  take(500);
  assert.deepEqual(
    [ends, received],
    [
      [3, 3, 3, 1],
      [3, 3, 99, 500],
    ],
  );
  await nextTurn();
  assert.equal(ends.length, 4, 'no further step ends afterwards');
});

test('becomes overdue when the time slice is used up, across several steps', async (t) => {
  const { step, take, pass } = made(t, { stepBatches: 2 });
  assert.equal(step.overdue, false);
  for (let count = 0; count < 5; count++) {
    take(1);
    assert.equal(step.overdue, false);
    pass(LONGEST_TURN / 5);
  }
  pass(1);
  take(1);
  assert.equal(step.overdue, true);
  let resumed = 0;
  step.later(() => {
    resumed++;
    assert.equal(step.overdue, false);
  });
  step.later(() => resumed++);
  assert.equal(resumed, 0);
  await nextTurn();
  assert.equal(resumed, 2);
  take(1);
  assert.equal(step.overdue, false, 'the time slice restarts in each iteration');
  await nextTurn();
  assert.equal(resumed, 2);
});

test('has a shorter time slice in an iteration that has read a full step of bytes', async (t) => {
  const { step, take, pass } = made(t, { stepBatches: 2, stepBytes: 100 });
  for (let iteration = 0; iteration < 2; iteration++) {
    for (let count = 0; count < 3; count++) take(33);
    pass(LONGEST_TURN / 4);
    assert.equal(step.overdue, false);
    take(1);
    assert.equal(step.overdue, true);
    await nextTurn();
  }
  take(1000);
  assert.equal(step.overdue, false, 'data that is processed quickly does not end the slice');
});

test('counts an exception from stepEnd and continues with the next step', async (t) => {
  const { take, owner, settings, received } = made(t);
  owner.stepEnd = () => {
    throw new Error('broken receiver');
  };
  take(1);
  await nextTurn();
  take(2);
  await nextTurn();
  assert.equal(settings.counters.faults, 2);
  assert.deepEqual(received, [1, 2]);
});
