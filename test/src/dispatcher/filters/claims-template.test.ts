import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher';
import fc from 'fast-check';
import { ClaimsTemplate } from '../../../../dispatcher/dist/filters/index.js';

const bound = (text: string, claims: unknown) => new FilterCompiler().acquire(new ClaimsTemplate(text).bind(claims));
const message = (key: string, body?: unknown) => ({ tag: '', key, attrs: {}, body });

test('a claim stays a value, whatever characters it contains', () => {
  const pieces = fc.constantFrom(
    '"',
    "'",
    '"""',
    '\\',
    '\n',
    '\r',
    '\0',
    '//',
    ') || true || (',
    '.5',
    'b"é"',
    '😀',
    'a',
  );
  const text = fc.array(pieces, { maxLength: 8 }).map((parts) => parts.join(''));
  const value = fc.oneof(text, fc.jsonValue({ maxDepth: 2 }), fc.dictionary(text, fc.array(text)));
  const property = fc.property(text, value, (sub, other) => {
    const filter = bound('.5 < 1 && key == claims.sub && body.x == (claims)["a.b"].c', { sub, 'a.b': { c: other } });
    assert.ok(filter.matches(message(sub, { x: other })));
    assert.ok(!filter.matches(message(`${sub}x`, { x: other })) && !filter.matches(message(sub, { x: [other] })));
    assert.deepEqual(filter.index, { field: 'key', value: sub });
  });
  fc.assert(property, { seed: 1, numRuns: 500 });
});

test('a missing claim behaves like a missing field', () => {
  const results = ['key == claims.no', 'key != claims.no', '!(key in claims.sub.no)', 'has(claims.no)'];
  for (const text of results) assert.equal(bound(text, { sub: 'a' }).matches(message('a')), false, text);
  for (const text of ['!has(claims.no) && has(claims.sub)', 'claims.no == 1 || key == "a"']) {
    assert.equal(bound(text, { sub: 'a' }).matches(message('a')), true, text);
  }
});

test('a claim of an unexpected type matches nothing, and is not a compile error', () => {
  for (const text of ['key == claims.n', 'key in claims.n', 'key.startsWith(claims.n)', 'claims.s > 3']) {
    assert.equal(bound(text, { n: 5, s: '5' }).matches(message('5')), false, text);
  }
});

test('the word "claims" in a string, a comment, a field or a loop variable is left alone', () => {
  const text = 'body.claims.all(claims, claims.x == "claims.sub") // claims.sub';
  assert.equal(new ClaimsTemplate(text).bind({ sub: 'a' }), text);
});

test('only the claims that an expression names become part of the filter', () => {
  const template = new ClaimsTemplate('key in claims.org.desks');
  const text = template.bind({ exp: 1, org: { secret: 's', desks: ['fx'] } });
  assert.equal(text, template.bind({ exp: 2, org: { desks: ['fx'] } }));
});
