import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from '../../support/fast-check.js';
import { MemoryDispatcher, ordinal } from '../../support/memory-dispatcher.js';

const KEYS = ['a', 'b', 'c', 'd', 'e', ''];

/** Overlapping filter expressions, each with an equivalent JavaScript predicate. */
const filters: readonly (readonly [text: string, passes: (key: string, n: number) => boolean])[] = [
  ['key == "a"', (key) => key === 'a'],
  ['key == "b"', (key) => key === 'b'],
  ['key == "b" && attrs.n > 5', (key, n) => key === 'b' && n > 5],
  ['key == "c"', (key) => key === 'c'],
  ['attrs.n >= 3', (_key, n) => n >= 3],
  ['key != "d"', (key) => key !== 'd'],
];

const message = fc.record({ key: fc.constantFrom(...KEYS), n: fc.nat({ max: 9 }), size: fc.nat({ max: 40 }) });
const runs = fc.array(fc.array(message, { minLength: 1, maxLength: 30 }), { minLength: 1, maxLength: 4 });

test('each lane receives exactly the responses that match its filter, in order and intact', async () => {
  await fc.assert(
    fc.property(fc.subarray(filters.slice(), { minLength: 1 }), runs, async (chosen, sent) => {
      const world = await MemoryDispatcher.start([{ code: 1, providers: 'dynamic' }]);
      const provider = await world.provider(1);
      const [subscriber, other] = [await world.peer(), await world.peer()];
      chosen.forEach(([filter], index) => {
        subscriber.request(1, index + 1, { filter });
      });
      other.request(1, 1);
      await world.settle();
      const [request] = provider.take('REQUEST');
      provider.answer(request!);
      await world.settle();
      const lines = new Map(subscriber.take('ACCEPTED').map(({ line, fields }) => [line, Number(fields.request) - 1]));
      assert.equal(lines.size, chosen.length);

      const expected: string[][] = chosen.map(() => []);
      const all: string[] = [];
      let count = 0;
      for (const run of sent) {
        // Send the responses in one batch, so that they form one run.
        for (const { key, n, size } of run) {
          const body = `${++count}${'.'.repeat(size)}`;
          provider.respond(request!, body, { key, attrs: { n } });
          all.push(body);
          chosen.forEach(([, passes], index) => {
            if (passes(key, n)) expected[index]!.push(body);
          });
        }
        await world.settle();
      }
      const got: string[][] = chosen.map(() => []);
      for (const { line, body, sequence } of subscriber.take('RESPONSE')) {
        assert.equal(Number.parseInt(body, 10), ordinal(sequence));
        got[lines.get(line)!]!.push(body);
      }
      assert.deepEqual(got, expected);
      // Copying responses for filtered lanes must not modify the responses sent to the unfiltered subscriber.
      assert.deepEqual(
        other.take('RESPONSE').map(({ body }) => body),
        all,
      );
    }),
    { numRuns: 200 },
  );
});
