import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FieldReader } from '@trunkline/proto/internal';

/** Encodes a varint from 7-bit groups, least significant first. */
function varint(...groups: readonly number[]): Uint8Array {
  return Uint8Array.from(groups, (group, index) => (index < groups.length - 1 ? group | 128 : group));
}

function read(bytes: Uint8Array): number | undefined {
  const reader = new FieldReader();
  reader.begin(bytes, 0, bytes.length);
  return reader.finish(reader.varint());
}

test('reads a varint up to 2^53-1 and rejects larger, longer or truncated ones', () => {
  const full = new Array<number>(7).fill(127);
  assert.equal(read(varint(0)), 0);
  assert.equal(read(varint(0, 0, 0, 0, 0, 1)), 2 ** 35);
  assert.equal(read(varint(...full, 15)), Number.MAX_SAFE_INTEGER);
  assert.equal(read(varint(0, 0, 0, 0, 0, 0, 0, 16)), undefined);
  assert.equal(read(varint(...full, 0, 0)), undefined);
  assert.equal(read(Uint8Array.of(128, 128)), undefined);
});
