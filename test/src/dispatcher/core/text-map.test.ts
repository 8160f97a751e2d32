import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TextMap } from '../../../../dispatcher/dist/core/text-map.js';
import fc from '../../support/fast-check.js';

test('TextMap behaves like a Map for keys of any length', async () => {
  // Keys near one and two segments in length that differ only in the first, middle or last character.
  const lengths = [0, 1, 15_999, 16_000, 16_001, 32_000, 32_001, 65_536];
  const texts = lengths.flatMap((length) => [
    ...new Set([
      'x'.repeat(length),
      `a${'x'.repeat(Math.max(0, length - 1))}`,
      `${'x'.repeat(Math.max(0, length - 1))}b`,
      `${'x'.repeat(length >> 1)}c${'x'.repeat(Math.max(0, length - (length >> 1) - 1))}`,
    ]),
  ]);
  const step = fc.tuple(fc.constantFrom('set', 'delete'), fc.nat(texts.length - 1));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
      const map = new TextMap<{ text: string }>();
      const model = new Map<string, { text: string }>();
      for (const [what, index] of steps) {
        const text = texts[index]!;
        const value = { text };
        if (what === 'set') {
          map.set(text, value);
          model.set(text, value);
        } else {
          map.delete(text);
          model.delete(text);
        }
        assert.equal(map.get(text), model.get(text));
        assert.equal(map.size, model.size);
      }
      for (const text of texts) assert.equal(map.get(text), model.get(text));
      assert.deepEqual(new Set(map.values()), new Set(model.values()));
    }),
    { numRuns: 50 },
  );
});
