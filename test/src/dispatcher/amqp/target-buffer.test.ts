import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TargetBuffer } from '../../../../dispatcher/dist/amqp/codec/target-buffer.js';

test('copies ranges of any length and alignment from changing sources, and touches no other byte', () => {
  const sources = [7, 13].map((step) => Uint8Array.from({ length: 300 }, (_, index) => index * step).subarray(step));
  const target = new TargetBuffer(new Uint8Array(303).subarray(3));
  for (let length = 0; length <= 260; length++) {
    for (const [index, from] of sources.entries()) {
      const [start, at] = [length % 5, (length + index) % 7];
      const expected = new Uint8Array(300).fill(255);
      expected.set(from.subarray(start, start + length), at);
      target.bytes.fill(255);
      assert.equal(target.copy(from, start, start + length, at), at + length);
      assert.deepEqual(target.bytes, expected, `${length} bytes`);
    }
  }
});
