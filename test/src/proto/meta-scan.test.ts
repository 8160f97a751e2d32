import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMeta, encodeMeta, MetaScan } from '@trunkline/proto/internal';
import fc from '../support/fast-check.js';

const text = fc.oneof(
  fc.string({ unit: 'binary-ascii', maxLength: 140 }),
  fc.string({ unit: 'grapheme', maxLength: 10 }),
);
const attrs = fc.dictionary(text, fc.oneof(fc.integer(), fc.boolean(), text), { maxKeys: 4 });

/** Asserts that a successful scan finds the same tag and key as `decodeMeta`. Returns false if the scan gave up. */
function agree(bytes: Uint8Array): boolean {
  const scan = new MetaScan();
  // Surround the metadata with other fields, to check that the scan respects its offsets.
  const around = Uint8Array.of(0x12, 1, 65, ...bytes, 0x12, 1, 66);
  if (!scan.begin(around, 3, 3 + bytes.length)) return false;
  const { tag, key } = decodeMeta(bytes, 0, bytes.length);
  assert.deepEqual([scan.tag, scan.key], [tag, key]);
  return true;
}

test('MetaScan finds the same tag and key as decodeMeta', async () => {
  await fc.assert(
    fc.property(
      fc.record({ tag: text, key: text, attrs, contentType: text }, { requiredKeys: [] }),
      (meta) => void agree(encodeMeta(meta)),
    ),
    { numRuns: 500 },
  );
});

test('MetaScan handles typical metadata and uses the last of two keys', () => {
  assert.equal(agree(encodeMeta({ tag: 'T', key: 'k1', attrs: { n: 1, s: 'ä' }, contentType: 'text/plain' })), true);
  assert.equal(agree(new Uint8Array(0)), true);
  assert.equal(agree(Uint8Array.of(0x12, 1, 65, 0x12, 1, 66)), true);
  assert.equal(agree(Uint8Array.of(0x12, 1, 65, 0x12, 0)), true);
});

test('MetaScan leaves truncated or unusual metadata to the decoder', () => {
  const scan = new MetaScan();
  for (const bytes of [[0x12], [0x12, 2, 65], [0x12, 0x80, 1], [0x08, 1], [0x12, 2, 0xc3, 0xa4]]) {
    assert.equal(scan.begin(Uint8Array.from(bytes), 0, bytes.length), false, String(bytes));
  }
});
