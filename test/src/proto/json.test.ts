import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeBody, readJson, writeJson } from '@trunkline/proto/internal';
import fc from '../support/fast-check.js';

const read = (text: string) => readJson(new TextEncoder().encode(text));

test('parses unsafe integers as bigints and all other values like JSON.parse', () => {
  const exact: [string, unknown][] = [
    ['9007199254740991', 9007199254740991],
    ['9007199254740992', 9007199254740992n],
    ['-9007199254740993', -9007199254740993n],
    ['[1, 18446744073709551615]', [1, 18446744073709551615n]],
    ['{"id":12345678901234567890,"a":{"b":[]}}', { id: 12345678901234567890n, a: { b: [] } }],
    ['{"t":1766287594123456}', { t: 1766287594123456 }],
    ['0.12345678901234567890', 0.12345678901234568],
    ['1234567890123456789.5', 1234567890123456800],
    ['1234567890123456789e2', 123456789012345680000],
    ['["12345678901234567890", 1e999]', ['12345678901234567890', Number.POSITIVE_INFINITY]],
    ['\ufeff[12345678901234567890]', [12345678901234567890n]],
  ];
  for (const [text, value] of exact) assert.deepEqual(read(text), value, text);
  for (const text of ['', '[12345678901234567890', '{"a":12345678901234567890,}']) {
    assert.throws(() => read(text), SyntaxError);
  }
});

test('finds a large integer at any offset and nesting depth', () => {
  for (let before = 0; before < 40; before++) {
    assert.deepEqual(read(`["${'x'.repeat(before)}",9007199254740993,0]`), ['x'.repeat(before), 9007199254740993n, 0]);
  }
  const long = 'x'.repeat(10_000);
  assert.deepEqual(read(`{"text":"${long}","id":9007199254740993}`), { text: long, id: 9007199254740993n });
  assert.deepEqual(read(`{"text":"${long}","a":[9007199254740993]}`), { text: long, a: [9007199254740993n] });
  assert.deepEqual(read(`{"text":"${long}","id":5}`), { text: long, id: 5 });
  const deep = read(`${'['.repeat(20_000)}9007199254740993${']'.repeat(20_000)}`);
  let value = deep;
  while (Array.isArray(value)) value = value[0];
  assert.equal(value, 9007199254740993n);
});

test('round-trips any JSON value, including bigints', async () => {
  const { tree } = fc.letrec((tie) => ({
    tree: fc.oneof(
      { depthSize: 'small' },
      fc.bigInt({ min: 2n ** 53n, max: 2n ** 70n }),
      fc.bigInt({ min: -(2n ** 70n), max: -(2n ** 53n) }),
      fc.double({ noNaN: true, noDefaultInfinity: true, max: 1e15, min: -1e15 }).map((value) => value + 0),
      fc.string(),
      fc.constantFrom('integer 0: 5', '"integer 1: 7"', null, true),
      fc.array(tie('tree')),
      fc.dictionary(fc.oneof(fc.string(), fc.constantFrom('__proto__', 'integer 0: 1')), tie('tree')),
    ),
  }));
  await fc.assert(fc.property(tree, (value) => assert.deepEqual(read(writeJson([value])!), plain([value]))));
});

/** Normalizes a value as a JSON round trip would: -0 becomes 0, and every object gets a prototype. */
function plain(value: unknown): unknown {
  if (Object.is(value, -0)) return 0;
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  const copy = {};
  for (const [name, member] of Object.entries(value)) {
    Object.defineProperty(copy, name, { value: plain(member), enumerable: true, writable: true, configurable: true });
  }
  return copy;
}

test('encodes a bigint in a body exactly and rejects a circular body', () => {
  const { bytes } = encodeBody({ id: 9007199254740993n, at: new Date(0), none: undefined });
  assert.equal(new TextDecoder().decode(bytes), '{"id":9007199254740993,"at":"1970-01-01T00:00:00.000Z"}');
  const cycle: { own?: object; id: bigint } = { id: 1n };
  cycle.own = cycle;
  assert.throws(() => encodeBody(cycle), { code: 'BODY_INVALID' });
});
