import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeHeader } from '../../../../dispatcher/dist/amqp/codec/content.js';
import { IncomingContent } from '../../../../dispatcher/dist/amqp/connection/incoming-content.js';

const KIB = 1024;
const FRAME = new Uint8Array(128 * KIB);

for (const mebibytes of [1, 5, 20, 33]) {
  test(`the buffer for a body of ${mebibytes} MiB follows the received bytes and leaves little garbage`, () => {
    const size = mebibytes * KIB * KIB;
    const content = new IncomingContent(undefined as never, false, size);
    const header = encodeHeader({}, size);
    content.header(header, 0, header.length);
    const buffers = new Set([content.bytes]);
    while (!content.isWhole) {
      content.body(FRAME, 0, FRAME.length);
      assert.ok(content.bytes.length <= 8 * content.filled);
      buffers.add(content.bytes);
    }
    buffers.delete(content.bytes);
    assert.ok([...buffers].reduce((sum, { length }) => sum + length, 0) <= size / 2);
  });
}
