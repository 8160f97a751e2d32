import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatProblem, parseConfiguration } from '@trunkline/dispatcher/internal';
import { ParamsSchema } from '../../../../dispatcher/dist/params/params-schema.js';
import { configure } from '../../support/memory-dispatcher.js';
import { generated } from './samples.js';

const ref = (name: string | number) => ({ $ref: `#/$defs/${name}` });
const fields = (properties: object, more: object = {}) => ({ properties, ...more });
/** Returns a schema whose definitions 0 to `length` each refer to the next one. */
const chain = (length: number, link: (next: object) => object, last: object) => ({
  ...ref(0),
  $defs: { ...Array.from({ length }, (_, index) => link(ref(index + 1))), [length]: last },
});

const either = { anyOf: [fields({ a: { default: 1 } }), fields({ b: {}, c: { default: 2 } })] };
const cases: [schema: object, given: string, expected: string | RegExp][] = [
  [either, '', '{"a":1}'],
  [either, '{"b":0}', '{"b":0,"c":2}'],
  [either, '{"d":0}', /params.d is not a known field/],
  [
    { anyOf: [fields({ x: fields({ a: { default: 1 } }) }), fields({ x: fields({ b: {} }) })] },
    '{"x":{"b":0}}',
    '{"x":{"b":0}}',
  ],
  [{ anyOf: [fields({ a: {} }), {}] }, '{"b":{"c":1}}', '{"b":{"c":1}}'],
  [
    { anyOf: [fields({ a: {}, b: { default: 2 } }, { required: ['a'] }), fields({ a: { default: 1 } })] },
    '{}',
    '{"a":1,"b":2}',
  ],
  [{ anyOf: [{ const: 'a' }, { const: 'b' }, { type: 'null' }] }, '"c"', /params must be one of "a", "b"$/],
  [
    { allOf: [fields({ x: fields({ a: {} }) }), fields({ x: fields({ b: {} }) })] },
    '{"x":{"a":1,"b":2}}',
    '{"x":{"a":1,"b":2}}',
  ],
  [
    { allOf: [fields({ a: {} }, { additionalProperties: false }), fields({ b: {} })] },
    '{"b":1}',
    /params.b is not a known/,
  ],
  [fields({ a: {}, b: {} }, { oneOf: [{ required: ['a'] }, { required: ['b'] }] }), '{"a":1,"b":2}', /but matches 2/],
  [fields({ a: {} }, { unevaluatedProperties: { type: 'null' } }), '{"a":1,"b":2}', /params.b must be of type null/],
  [fields({ a: ref('n') }, { $defs: { n: { default: 1 } } }), '{}', '{"a":1}'],
  [fields({ a: { ...ref('n'), default: 2 } }, { $defs: { n: { default: 1 } } }), '{}', '{"a":2}'],
  [fields({ a: { ...ref('n'), minimum: 5 } }, { $defs: { n: { default: 1 } } }), '{}', '{}'],
  [fields({ a: { type: 'integer', default: null } }), '{}', '{}'],
  [fields({ a: { default: 1 }, b: {} }, { enum: [{ b: 2 }] }), '{"b":2}', '{"a":1,"b":2}'],
  [{ $ref: '#/definitions/a~1b%20c', definitions: { 'a/b c': { type: 'null' } } }, '1', /must be of type null/],
  [
    fields({ a: { $id: 'T', type: 'null' }, b: { $id: 'T', items: { $ref: 'T' }, type: 'array' } }),
    '{"b":[[]]}',
    '{"b":[[]]}',
  ],
  [{ items: fields({ a: { default: 1 } }), uniqueItems: true }, '[{},{"a":1}]', /params\[1\] is a duplicate/],
  [{ uniqueItems: true }, '[9007199254740992,9007199254740993,"1",1]', '[9007199254740992,9007199254740993,"1",1]'],
  [{ contains: { const: 1 }, maxContains: 1 }, '[1,2,1]', /at most 1 items that match/],
  [{ multipleOf: 2 }, '9007199254740993', /must be a multiple of 2/],
  [{ multipleOf: 0.01 }, '0.07', '0.07'],
  [{ anyOf: [{ type: 'integer' }, { type: 'null' }] }, '9007199254740993', '9007199254740993'],
  [{ format: 'int32' }, '2147483648', /at most 2147483647/],
  [{ type: 'string', nullable: true, 'x-label': 'Name' }, 'null', 'null'],
  [{ not: { const: 1 } }, '1', /params is not allowed/],
];

test('combined schemas validate and complete params, and the result is its own normal form', () => {
  for (const [source, given, expected] of cases) {
    const schema = new ParamsSchema(source);
    if (typeof expected === 'string') {
      assert.deepEqual([schema.normalize(given), schema.normalize(expected)], [expected, expected]);
    } else assert.throws(() => schema.normalize(given), { code: 'PARAMS_INVALID', message: expected }, given);
  }
});

test('nested unions and references stay within the budget instead of taking exponential time', () => {
  const doubling = new ParamsSchema(chain(15, (next) => ({ anyOf: [next, next, next, next] }), { type: 'null' }));
  assert.throws(() => doubling.normalize('1'), /params must be of type null/);
  const nested = (name: string) => fields({ next: { $ref: '#' }, [name]: { default: 0 } });
  const recursive = new ParamsSchema({ anyOf: [nested('a'), nested('b')] });
  const deep = (end: string) => `${'{"next":'.repeat(60)}${end}${'}'.repeat(60)}`;
  assert.throws(() => recursive.normalize(deep('1')), /params(\.next)+.* must be of type object/);
  assert.match(recursive.normalize(deep('{}')), /^(\{"a":0,"next":){60}\{"a":0\}/);
});

test('a request that needs too much work is refused, but a full list of UUIDs is not', () => {
  const list = (item: string, count: number) => `[${Array(count).fill(item)}]`;
  const wide = { items: { oneOf: Array.from({ length: 500 }, (_, at) => fields({ kind: { const: at } })) } };
  const growing = { items: fields({ a: { default: 'x'.repeat(10_000) } }) };
  const tooLong = { code: 'PARAMS_INVALID', message: /too long to be checked/ };
  assert.throws(() => new ParamsSchema(wide).normalize(list('{"kind":1}', 5000)), tooLong);
  assert.throws(() => new ParamsSchema(growing).normalize(list('{}', 20_000)), tooLong);
  const tall = chain(30, (next) => next, { items: { $ref: '#' } });
  assert.throws(() => new ParamsSchema(tall).normalize('['.repeat(60) + ']'.repeat(60)), /nested too deeply/);
  const ids = list('"123e4567-e89b-42d3-a456-426614174000"', 1680);
  assert.equal(new ParamsSchema({ items: generated.get('zod account')!.properties!.id }).normalize(ids), ids);
});

test('invalid references and defaults are configuration errors with a position', () => {
  const faults: [schema: object, expected: RegExp][] = [
    [{ $ref: '#' }, /:\d+:\d+: .*params.*\$ref.*leads back to itself/],
    [{ $defs: { a: { anyOf: [ref('b')] }, b: { not: ref('a') } } }, /b\.not.*\$ref.*leads back to itself/],
    [
      fields({ a: { $ref: 'https://schemas.example/a.json' } }),
      /:\d+:\d+: .*properties\.a.*\$ref.*is outside this schema/,
    ],
    [fields({ a: ref('missing') }), /no schema is defined at "#\/\$defs\/missing"/],
    [chain(5000, (next) => next, {}), /more than 32 schemas for one value/],
    [fields({ next: { $ref: '#', default: {} } }), /next\.default.*nested too deeply/],
    [chain(25, (next) => fields({ a: next, b: next }, { default: {} }), {}), /default.*too long to be checked/],
    [fields({ a: { ...ref('n'), default: 'x' } }, { $defs: { n: { enum: ['y'] } } }), /a\.default.*must be one of "y"/],
    [fields({ next: { $ref: '#' } }, { default: {} }), /params\.default.*nested too deeply/],
    [{ anyOf: [] }, /anyOf.*at least one schema/],
    [{ multipleOf: 0 }, /multipleOf.*above 0/],
    [{ pattern: '\\p{Nothing}' }, /unknown Unicode property/],
  ];
  for (const [params, expected] of faults) assert.throws(() => configure([{ code: 1, params }]), expected);
});

test('an unknown format and an unusable default are warnings, and dollar signs are no placeholders', () => {
  const params = {
    ...fields({ a: { format: 'emial' }, b: { format: 'time', default: '09:30:00' }, c: ref('price') }),
    $defs: { price: { format: 'price', pattern: '^\\$\\d{1,3}$|^$' } },
  };
  const file = JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services: [{ code: 1, params }] });
  const { configuration, warnings } = parseConfiguration(new TextEncoder().encode(file), { baseDirectory: '/' });
  assert.deepEqual(configuration.services[0]!.params, params);
  const texts = warnings.map((warning) => formatProblem('file', warning));
  assert.equal(texts.length, 2, texts.join('\n'));
  assert.match(texts[0]!, /a\.format: the format "emial" is not checked/);
  assert.match(
    texts[1]!,
    /b\.default: this default is not filled in, because the value must be a time with a time zone/,
  );
});
