import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TurnoverMap, TurnoverSet } from '@trunkline/proto/internal';
import { Dice } from '../support/simulated-runtime.js';

test('the collections and their unfinished iterations behave like a Map through many deletions', () => {
  const dice = new Dice(1);
  const [plain, map, set] = [new Map<number, number>(), new TurnoverMap<number, number>(), new TurnoverSet<number>()];
  let iterations: Iterator<number>[] = [];
  for (let step = 0; step < 30_000; step++) {
    const key = dice.between(0, 200);
    if (dice.chance(0.5)) {
      for (const each of [plain, map]) each.set(key, -key);
      set.add(key);
    } else assert.deepEqual([map.delete(key), set.delete(key)], Array(2).fill(plain.delete(key)));
    // Each iteration lasts for several times the deletions after which a collection is copied.
    if (step % 10_000 === 0) iterations = [plain.keys(), map.keys(), set[Symbol.iterator]()];
    if (step % 10_000 === 6000) for (const each of iterations.splice(0)) each.return?.();
    if (step % 500 !== 0) continue;
    const [expected, ...actual] = iterations.map((each) => each.next());
    for (const each of actual) assert.deepEqual(each, expected);
    assert.deepEqual([[...map], [...set], set.size], [[...plain], [...plain.keys()], plain.size]);
  }
});
