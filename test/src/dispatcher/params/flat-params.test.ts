import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flatParamsPattern } from '../../../../dispatcher/dist/params/flat-params.js';
import { ParamsSchema } from '../../../../dispatcher/dist/params/params-schema.js';
import fc from '../../support/fast-check.js';

const NAMES = ['a', 'B', 'a1', 'a_', '10', '__proto__'];
const RULES = [
  ...['string', 'integer', 'number', 'boolean', ['string', 'null'], 'object'].map((type) => ({ type })),
  { type: 'string', maxLength: 1 },
  { type: 'integer', default: 1 },
  { enum: [1, 'x'] },
];
const TEXTS = [
  ...['""', '"x"', '"a b/~"', '"\\u0078"', '"\\""', '"\\/"', '"\x7f"', '"\t"', '"\xc3\xa4"', '"\xff"', '","a":"'],
  ...['0', '-0', '1', '01', '1.0', '1.50', '-0.5', '1e2', '0.000001', '0.0000001', '999999999.999999'],
  ...['999999999999999', '9007199254740993', '0.1234567890123456789', 'true', 'null', '{}', ' 1', '1,', ''],
];
const fieldsOf = <T>(values: readonly T[]) =>
  fc.array(fc.tuple(fc.constantFrom(...NAMES), fc.constantFrom(...values)), { maxLength: 3 });

function outcome(schema: ParamsSchema, key: string): string {
  try {
    return schema.normalize(key);
  } catch (error) {
    return (error as Error).message;
  }
}

/** Returns whether the pattern accepts the params. Leading whitespace forces the full check. */
function compare(source: object, key: string): boolean {
  const schema = new ParamsSchema(source, () => {});
  const isFlat = flatParamsPattern(schema.rule)?.test(key) === true;
  if (isFlat) assert.equal(outcome(schema, ` ${key}`), key, JSON.stringify(source));
  return isFlat;
}

test('a single field that skips the full check would pass it unchanged', () => {
  const accepted = RULES.flatMap((a) =>
    TEXTS.filter((text) => compare({ type: 'object', properties: { a } }, `{"a":${text}}`)),
  );
  for (const text of ['"a b/~"', '-0.5', '0.000001', '999999999999999', 'true', 'null'])
    assert.ok(accepted.includes(text), text);
});

test('fields in any order, repeated, missing or unknown, skip the full check only if they would pass it unchanged', async () => {
  const required = fc.subarray(NAMES, { maxLength: 1 });
  const more = fc.constantFrom({}, { additionalProperties: false }, { minProperties: 2 }, { not: { required: ['a'] } });
  let accepted = 0;
  const property = fc.property(
    fieldsOf(RULES),
    required,
    more,
    fieldsOf(['1', '"x"']),
    (rules, required, more, fields) => {
      const key = `{${fields.map(([name, text]) => `"${name}":${text}`).join(',')}}`;
      if (compare({ type: 'object', properties: Object.fromEntries(rules), required, ...more }, key) && key !== '{}')
        accepted++;
    },
  );
  await fc.assert(property, { numRuns: 20_000 });
  assert.ok(accepted > 10, String(accepted));
});

test('a decimal number that skips the full check is canonical', async () => {
  const decimal = fc.tuple(fc.integer({ min: -2e9, max: 2e9 }), fc.stringMatching(/^\d{1,7}$/));
  const source = { type: 'object', properties: { a: { type: 'number' } } };
  await fc.assert(
    fc.property(decimal, ([whole, fraction]) => void compare(source, `{"a":${whole}.${fraction}}`)),
    { numRuns: 2000 },
  );
});
