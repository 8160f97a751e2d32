// The optional fields that were added to the records of store format 4 after release 1.0.0, which ignores them.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Declaration } from '../../../../dispatcher/dist/queues/declaration.js';
import { decodeGroup } from '../../../../dispatcher/dist/queues/groups/group-record.js';

const records = JSON.parse(
  readFileSync(new URL('../../../fixtures/store-4-fields/records.json', import.meta.url), 'utf8'),
) as Record<'interruptedGroup' | 'consumedGroup' | 'orphanedQueue', string>;

test('a stored group keeps the deliveries that a shutdown has interrupted', () => {
  const { position, next, paused, interrupted } = decodeGroup(Buffer.from(records.interruptedGroup, 'hex'));
  assert.deepEqual([position, next, paused, [...interrupted!].join(' ')], [7, 12, false, '8,1 11,2']);
});

test('a stored group is known to have had a consumer', () => {
  const { position, interrupted, hadConsumer } = decodeGroup(Buffer.from(records.consumedGroup, 'hex'));
  assert.deepEqual([position, interrupted, hadConsumer], [7, undefined, true]);
  assert.equal(decodeGroup(Buffer.from(records.interruptedGroup, 'hex')).hadConsumer, false);
});

test('a stored queue stays known as orphaned', () => {
  const { declaration, state } = Declaration.decode(Buffer.from(records.orphanedQueue));
  assert.deepEqual([declaration.name, state.last, state.orphaned], ['payroll', 5, true]);
});
