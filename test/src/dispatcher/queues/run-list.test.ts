import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InFlight } from '../../../../dispatcher/dist/queues/groups/in-flight.js';
import type { Range } from '../../../../dispatcher/dist/queues/ranges.js';
import { RunList } from '../../../../dispatcher/dist/queues/run-list.js';
import fc from '../../support/fast-check.js';

const MAX = 200;

test('RunList stays sorted under any insertions, replacements and removals', async () => {
  const step = fc.record({ what: fc.constantFrom('insert', 'remove', 'walk'), at: fc.integer({ min: 1, max: MAX }) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), fc.integer({ min: 1, max: 6 }), (steps, maxBlock) => {
      const list = new RunList<Range>(maxBlock);
      let model: number[] = [];
      for (const { what, at } of steps) {
        const found = list.seek(at);
        const index = model.findIndex((each) => each >= at);
        assert.equal(found?.first, model[index]);
        assert.equal(list.before?.first, index < 0 ? model.at(-1) : model[index - 1]);
        if (what === 'insert' && !model.includes(at)) {
          list.insert({ first: at, last: at });
          model = [...model, at].sort((one, other) => one - other);
          assert.equal(list.before?.first, at);
        } else if (what === 'remove' && index >= 0) {
          const [gone] = model.splice(index, 1);
          assert.equal(found?.first, gone);
          assert.equal(list.remove()?.first, model[index]);
        } else if (what === 'walk') {
          const seen: number[] = [];
          for (let run = list.seek(0); run !== undefined; run = list.next()) {
            seen.push(run.first);
            list.replace({ ...run });
          }
          assert.deepEqual(seen, model);
        }
        assert.equal(list.size, model.length);
        assert.deepEqual(
          [...list].map(({ first }) => first),
          model,
        );
      }
      assert.deepEqual(
        list.takeAll().map(({ first }) => first),
        model,
      );
      assert.equal(list.seek(0), undefined);
    }),
  );
});

const numbersOf = (ranges: Iterable<Range>): number[] =>
  [...ranges].flatMap(({ first, last }) => Array.from({ length: last - first + 1 }, (_, index) => first + index));

test('InFlight returns each message once when messages are acknowledged in any order', async () => {
  const range = fc.tuple(fc.integer({ min: 1, max: MAX }), fc.integer({ min: 0, max: 30 }));
  await fc.assert(
    fc.property(fc.array(range, { maxLength: 60 }), fc.array(range, { maxLength: 60 }), (delivered, acked) => {
      const inFlight = new InFlight();
      const model = new Set<number>();
      for (const [first, more] of delivered) {
        for (let sequence = first; sequence <= first + more; sequence++) {
          if (model.has(sequence)) continue;
          model.add(sequence);
          inFlight.add(sequence, sequence, Number.POSITIVE_INFINITY);
        }
      }
      for (const [first, more] of acked) {
        const taken = numbersOf(inFlight.take(first, first + more, Number.POSITIVE_INFINITY, 0));
        const expected = [...model].filter((each) => each >= first && each <= first + more);
        assert.deepEqual(
          taken,
          expected.sort((one, other) => one - other),
        );
        for (const each of taken) model.delete(each);
        assert.equal(inFlight.size, model.size);
        assert.deepEqual(
          numbersOf(inFlight.all()),
          [...model].sort((one, other) => one - other),
        );
      }
    }),
  );
});
