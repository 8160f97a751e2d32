import assert from 'node:assert/strict';
import { test } from 'node:test';
import { exactNumber, readJson } from '@trunkline/proto/internal';
import { Digits, encodePart, parseDocument } from '../../../dispatcher/dist/sources/process/document.js';
import fc from '../support/fast-check.js';

const literal = fc.oneof(
  fc.stringMatching(/^-?(0|[1-9]\d{0,22})(\.\d{1,19})?([eE][+-]?\d{1,3})?$/),
  fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n }).map(String),
  fc.integer({ min: -3, max: 3 }).map((offset) => String(2n ** 53n + BigInt(offset))),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(String),
  fc.constantFrom('-0', '-0.5', '12.0', '0.0000001', '0.000001', '10000000000000000000', '1e+21'),
);
/** Strings that look like numbers, marks and the ends of strings. */
const string = fc
  .array(fc.oneof(literal, fc.constantFrom(...'"\\,:[]{} é', '\0', '__proto__', '12:00:20.120Z')), { maxLength: 5 })
  .map((parts) => JSON.stringify(parts.join('')));
const space = fc.constantFrom('', '', ' ', '\n\t');
const { json } = fc.letrec<{ json: string }>((tie) => ({
  json: fc
    .tuple(
      space,
      fc.oneof(
        { depthSize: 'small' },
        literal,
        string,
        fc.constantFrom('null', 'true', `"${'x'.repeat(5000)}"`),
        fc.array(tie('json'), { maxLength: 6 }).map((items) => `[${items}]`),
        fc
          .array(fc.tuple(string, tie('json')), { maxLength: 6 })
          .map((members) => `{${members.map((member) => member.join(':'))}}`),
      ),
      space,
    )
    .map((parts) => parts.join('')),
}));

/** The reference, which is too slow for the product. */
const revived = (text: string, numberOf: (literal: string) => unknown): unknown =>
  JSON.parse(text, (_name, value, context?: { source?: string }) =>
    typeof value === 'number' ? numberOf(context!.source!) : value,
  );

function outcomeOf(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    return String(error);
  }
}

test('reads exact integers like a reviver, and fails like JSON.parse', async () => {
  const damage = fc.option(fc.tuple(fc.nat(), fc.constantFrom('', ...'",:0\\')));
  const property = fc.property(json, damage, (whole, change) => {
    const text = change === null ? whole : [...whole].with(change[0] % whole.length, change[1]).join('');
    assert.deepEqual(
      outcomeOf(() => readJson(Buffer.from(text))),
      outcomeOf(() => revived(text, exactNumber)),
    );
  });
  await fc.assert(property, { numRuns: 2000 });
});

test('a part of a document has its numbers as they were written', async () => {
  const property = fc.property(json, (text) => {
    const expected = revived(text, (each) => new Digits(each));
    assert.equal(encodePart(parseDocument(Buffer.from(text))!.exact), encodePart(expected));
  });
  await fc.assert(property, { numRuns: 2000 });
});

test('a document is parsed once if its numbers survive, whatever its strings contain', () => {
  const text = '[{"at":"12:00:20.120Z","price":0.30000000000000004,"body":"[1.50, 12345678901234567890]"}]';
  const document = parseDocument(Buffer.from(text))!;
  assert.equal(document.exact, document.value);
});
