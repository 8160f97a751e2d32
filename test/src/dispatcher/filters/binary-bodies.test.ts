import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher/internal';
import { CODE, standalone } from '../../support/topologies.js';

const bytes = Uint8Array.of(8, 150, 1);

for (const [title, filter, body, warnings] of [
  ['warn once about bytes', 'body.price >', bytes, 1],
  ['warn once about text', 'body.price >', '{"price":5}', 1],
  ['do not warn about an empty body', 'body.price >', undefined, 0],
  ['do not warn about JSON without the field', 'body.price >', null, 0],
  ['do not warn about bytes that the tag excludes', 'tag != "other" && body.price >', bytes, 0],
] as const) {
  test(`body filters ${title}`, async () => {
    const { system, provide, client, advance } = await standalone({});
    const runs = await provide();
    const seen: unknown[] = [];
    for (const limit of [1, 2]) client().subscribe(CODE, { filter: filter + limit }, (each) => seen.push(each.json()));
    await advance(100);
    for (let count = 0; count < 3; count++) runs[0]!.respond(body, { tag: 'other' });
    runs[0]!.respond({ price: 2 });
    await advance(100);
    assert.deepEqual(seen, [{ price: 2 }]);
    assert.equal(system.warnings.filter((text) => text.includes('body that is not JSON')).length, warnings);
  });
}

test('a compiled filter reports only its first body that is not JSON', () => {
  let warnings = 0;
  const filter = new FilterCompiler({ onWarning: () => warnings++ }).compile('!has(body.price) || tag == "a"');
  const input = { tag: 'a', key: '', attrs: {}, body: undefined, bodyLength: 3 };
  assert.deepEqual([filter.matches(input), filter.matches(input), warnings], [true, true, 1]);
});
