import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashOfKey, KeyIndex, type Slot } from '../../../../dispatcher/dist/streams/commands/key-index.js';
import { SeededRandom } from '../../support/memory-link.js';

const HASHES: [string, (number: number) => number][] = [
  ['distinct hashes', (number) => hashOfKey(`${number}`)],
  ['equal hashes', (number) => 1 + (number % 7)],
  ['hashes of one bucket', (number) => 1 + number * 2 ** 16],
];

for (const [what, hashOf] of HASHES) {
  test(`the index of keys with ${what} behaves like a map while it grows and empties`, () => {
    const random = new SeededRandom();
    const index = new KeyIndex<{ readonly id: string }>();
    const slots = new Map<string, Slot>();
    for (let round = 0; round < 2; round++) {
      for (let step = 0; step < 20_000; step++) {
        const number = Math.floor(random.next() * 8000);
        const key = { id: `${number}`, hash: hashOf(number) };
        const slot = slots.get(key.id);
        assert.equal(index.get(index.slotOf(key))?.id === key.id, slot !== undefined);
        if (slot === undefined) slots.set(key.id, index.add(key, key));
        else {
          assert.ok(index.slotOf(key) === slot && index.hasHash(key.hash));
          index.delete(slot);
          slots.delete(key.id);
        }
      }
      for (const slot of slots.values()) index.delete(slot);
      slots.clear();
      assert.deepEqual([index.size, index.hasHash(hashOf(0))], [0, false]);
    }
  });
}
