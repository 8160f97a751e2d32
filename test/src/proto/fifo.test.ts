import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Fifo } from '@trunkline/proto/internal';
import fc from '../support/fast-check.js';

const step = fc.oneof(
  fc.record({ do: fc.constant('push' as const), count: fc.integer({ min: 1, max: 40 }) }),
  fc.record({ do: fc.constant('shift' as const), count: fc.integer({ min: 1, max: 40 }) }),
  fc.record({ do: fc.constant('retain' as const), count: fc.integer({ min: 2, max: 5 }) }),
  fc.record({ do: fc.constant('remove' as const), count: fc.integer({ min: 0, max: 9 }) }),
  fc.record({ do: fc.constant('take' as const), count: fc.constant(1) }),
);

test('Fifo behaves like an array for any sequence of operations', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const queue = new Fifo<number>();
      let model: number[] = [];
      let next = 0;
      for (const { do: what, count } of steps) {
        if (what === 'retain') {
          queue.retain((item) => item % count !== 0);
          model = model.filter((item) => item % count !== 0);
        } else if (what === 'remove') {
          for (const from of [0, model.length >> 2, model.length >> 1, model.length]) {
            const removed = model.splice(from, count);
            queue.remove(from, removed.length);
          }
        } else if (what === 'take') assert.deepEqual(queue.take(), model.splice(0));
        for (let index = 0; index < count; index++) {
          if (what === 'push') {
            queue.push(next);
            model.push(next++);
          } else if (what === 'shift') assert.equal(queue.shift(), model.shift());
        }
        assert.deepEqual(
          [queue.size, queue.peek(), queue.at(3), queue.at(-1)],
          [model.length, model[0], model[3], undefined],
        );
        assert.deepEqual(queue.values(), model);
      }
    }),
  );
});
