import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findDisorder, type QueuedMessage, type Run } from './key-model.js';

const run = (startedAt: number, endedAt: number, more: Partial<Run> = {}): Run => ({
  startedAt,
  endedAt,
  hasSucceeded: true,
  mayHaveLapsed: false,
  ...more,
});
const LAPSED = { mayHaveLapsed: true };
const FAILED = { hasSucceeded: false };

/** Checks a message against a successor that by default runs from 10 to 12. */
function checks(first: Partial<QueuedMessage>, second: Partial<QueuedMessage> = {}): string {
  const messages = [
    { sequence: 2, key: 'a', runs: [run(10, 12)], ...second },
    { sequence: 1, key: 'a', runs: [], ...first },
  ];
  return [...findDisorder(messages)].map(({ check }) => check).join();
}

test('a message gets its turn after its predecessor has succeeded, been dead-lettered or been deleted', () => {
  for (const first of [{ runs: [run(1, 10)] }, { deadLetteredAt: 10 }, { deletedAt: 10 }])
    assert.equal(checks(first), '');
  for (const first of [{}, { runs: [run(1, 2, FAILED)] }, { deadLetteredAt: 11 }, { runs: [run(1, 11, LAPSED)] }])
    assert.equal(checks(first), 'predecessors');
  assert.equal(checks({ runs: [run(11, 12)] }, { runs: [], deadLetteredAt: 10 }), 'predecessors');
});

test('only a run that has lapsed may overlap or follow a later message', () => {
  assert.equal(checks({ runs: [run(1, 11)], deletedAt: 5 }), 'overlap');
  assert.equal(checks({ runs: [run(1, 2, LAPSED), run(13, 14)] }), 'order');
  assert.equal(checks({ runs: [run(1, 11, LAPSED), run(5, 6), run(13, 14, LAPSED)] }), '');
});

test('a message waits for neither other keys, nor the empty key, nor an order that has ended', () => {
  assert.equal(checks({ key: 'b' }), '');
  assert.equal(checks({ key: '' }, { key: '' }), '');
  assert.equal(checks({}, { unorderedFrom: 10 }), '');
  assert.equal(checks({}, { unorderedFrom: 11 }), 'predecessors');
});

test('a scheduled message takes its place when it is due', () => {
  const scheduled = { isScheduled: true, joinedAt: 5, runs: [run(13, 14)] };
  assert.equal(checks(scheduled, { joinedAt: 4 }), '');
  assert.equal(checks(scheduled, { joinedAt: 5 }), 'predecessors,order');
  assert.equal(checks({ ...scheduled, runs: [run(6, 7)] }, { joinedAt: 4 }), 'predecessors,order');
});

test('a scheduled message waits up to one second for an earlier one', () => {
  const overtaken = { isScheduled: true, joinedAt: 1004, runs: [run(13, 14)] };
  assert.equal(checks(overtaken, { isScheduled: true, joinedAt: 3 }), '');
  assert.equal(checks(overtaken, { isScheduled: true, joinedAt: 4 }), 'predecessors,order');
});
