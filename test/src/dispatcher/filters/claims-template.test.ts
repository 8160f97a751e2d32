import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FilterCompiler } from '@trunkline/dispatcher/internal';
import { ClaimsTemplate } from '../../../../dispatcher/dist/filters/index.js';
import fc from '../../support/fast-check.js';

const bound = (text: string, claims: unknown) => new FilterCompiler().acquire(new ClaimsTemplate(text).bind(claims));
const message = (key: string, body?: unknown) => ({ tag: '', key, attrs: {}, body });

test('a claim stays a value, whatever characters it contains', async () => {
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
  await fc.assert(property, { numRuns: 500 });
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

test('the order and duplicates of a list change the filter only if the expression can observe them', () => {
  const lists = [
    ['a', 'b'],
    ['b', 'a'],
    ['b', 'a', 'b'],
  ];
  for (const [text, distinct] of [
    ['has(claims.x) && key in claims.x', 1],
    ['claims.x.exists(d, key.startsWith(d)) || claims["x"].all(d, d != tag)', 1],
    ['key in (tag == "" ? claims.x + ["c"] : claims.x.filter(d, d != "").map(d, d + "!"))', 1],
    ['tag in claims.by[key]', 1],
    ['size(claims.x) == 2 || claims.x.exists_one(d, d == key)', 2],
    ['key == claims.x[0]', 3],
    ['key in claims.x[0]', 3],
    ['key in claims.x.map(d, [d])[0]', 3],
    ['body == claims.x', 3],
    ['claims.x in body', 3],
  ] as const) {
    const texts = lists.map((x, index) =>
      new ClaimsTemplate(text).bind({ x, by: index === 0 ? { p: x, q: [] } : { q: [], p: x } }),
    );
    assert.equal(new Set(texts).size, distinct, text);
  }
  assert.ok(bound('key == claims.x[0] && key in claims.x', { x: ['b', 'a'] }).matches(message('b')));
});

test('a test for membership in a long claim takes no steps per element', () => {
  const ids = Array.from({ length: 3000 }, (_, index) => index);
  const claims = { ids, names: ids.map(String), map: Object.fromEntries(ids.map((id) => [id, true])) };
  const misses = Array.from({ length: 1000 }, () => 'none');
  for (const [test, hit] of [
    ['x in claims.ids', 2999],
    ['x in claims.names', '7'],
    ['x in claims.map', '7'],
    ['x != "none" && double(x) in claims.ids', 7],
  ] as const) {
    const filter = new FilterCompiler().compileAssembled(new ClaimsTemplate(`body.exists(x, ${test})`).bind(claims));
    assert.deepEqual(
      [misses, [...misses, hit]].map((body) => filter.matches(message('', body))),
      [false, true],
      test,
    );
  }
});

test('only the claims that an expression names become part of the filter', () => {
  const template = new ClaimsTemplate('key in claims.org.desks');
  const text = template.bind({ exp: 1, org: { secret: 's', desks: ['fx'] } });
  assert.equal(text, template.bind({ exp: 2, org: { desks: ['fx'] } }));
});

test('a single value is mistyped only if the expression needs a list', () => {
  const claims = { desks: 'fx', org: { desks: 'fx' }, map: { fx: true } };
  const mistyped = (text: string) => new ClaimsTemplate(text).findMistyped(claims).map(({ claim }) => claim);
  assert.deepEqual(mistyped('has(claims.desks) && !(key in claims.desks)'), ['desks']);
  assert.deepEqual(mistyped('claims.org["desks"].exists(desk, desk == key)'), ['org.desks']);
  const either = 'key == claims.desks || key in claims.desks';
  for (const text of [either, 'claims.desks in [key]', 'key in claims.map', 'key in claims.missing']) {
    assert.deepEqual(mistyped(text), [], text);
  }
  for (const desks of ['fx', ['fx']]) assert.ok(bound(either, { desks }).matches(message('fx')));
});
