import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ParamsIndex } from '../../../dispatcher/dist/core/params-index.js';
import { type ParamValues, valuesOf, valuesOfRequest } from '../../../dispatcher/dist/core/params-pattern.js';
import fc from '../support/fast-check.js';

const params = fc.dictionary(
  fc.constantFrom<string>('a', 'b', 'c'),
  fc.constantFrom<unknown>(1, 2, 'x', true, null, [1, 2], [2, 'x'], []),
);

test('the index selects exactly the requests that have no other value for a given param', () => {
  const requests = fc.array(fc.record({ given: params, parsed: params, isDeleted: fc.boolean() }), { maxLength: 30 });
  fc.assert(
    fc.property(requests, params, (all, pattern) => {
      const index = new ParamsIndex<(typeof all)[number]>();
      for (const request of all) index.set(request, valuesOfRequest(request.given, request.parsed));
      for (const request of all) if (request.isDeleted) index.delete(request);
      const isSelected = ({ given, parsed, isDeleted }: (typeof all)[number]) =>
        !isDeleted &&
        Object.entries(pattern).every(([name, value]) => {
          const own: unknown[] = [given[name], parsed[name]].flat().filter((each) => each !== undefined);
          const named = [value].flat();
          return (
            own.length === 0 || named.length === 0 || own.includes(null) || named.some((each) => own.includes(each))
          );
        });
      assert.deepEqual(new Set(index.select(valuesOf(pattern))), new Set(all.filter(isSelected)));
    }),
  );
});

test('nested params are matched field by field, and a number matches its text', () => {
  const index = new ParamsIndex<object>();
  const request = { filter: { status: 'open', page: 1 }, team: 7, sort: [{ by: 'id', up: true }] };
  index.set(request, valuesOf(request));
  const patterns = [{ filter: { status: 'open' } }, { team: '7' }, { sort: [{ by: 'id' }] }, { filter: { page: 2 } }];
  assert.deepEqual(
    patterns.map((pattern) => index.select(valuesOf(pattern)).length),
    [1, 1, 1, 0],
  );
});

test('a selection looks only at the requests that share its rarest value', () => {
  const index = new ParamsIndex<object>();
  let reads = 0;
  const counted = (values: ParamValues) =>
    Object.assign(new Map(values), {
      get(path: string) {
        reads++;
        return values.get(path);
      },
    });
  for (let user = 0; user < 10_000; user++) index.set({}, counted(valuesOf({ user, team: user % 2 })));
  assert.deepEqual([index.select(valuesOf({ team: 1, user: 7 })).length, reads], [1, 2]);
});
