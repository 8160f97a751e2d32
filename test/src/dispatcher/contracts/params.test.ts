import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineContract, push, type Schema } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { scope, type } from 'arktype';
import * as v from 'valibot';
import { z } from 'zod';
import { ParamsSchema } from '../../../../dispatcher/dist/params/params-schema.js';
import { expectLines } from '../config/helpers.js';
import { errorsOf, load, shop } from './helpers.js';

type ObjectSchema = Schema & {
  readonly '~standard': { readonly types?: { input: object; output: object } | undefined };
};

/** Returns the dispatcher's error for params of a service with a schema, or undefined if it accepts them. */
function checkerOf(params: unknown, define: typeof push | typeof call = call) {
  const contract = defineContract({ a: (define as typeof call)(1, { params: params as z.ZodObject, body: z.null() }) });
  const { service, warnings } = load({}, describeContract(contract, assert.fail));
  assert.deepEqual(warnings, []);
  const schema = new ParamsSchema(service('a').params);
  return (given: unknown): string | undefined => {
    try {
      assert.deepEqual(schema.apply(given), given ?? {});
      return undefined;
    } catch (error) {
      return (error as Error).message;
    }
  };
}

const zodTree: z.ZodType = z.object({ name: z.string().trim().max(1), kids: z.array(z.lazy(() => zodTree)) });
const valibotTree: v.GenericSchema = v.object({ name: v.string(), kids: v.array(v.lazy(() => valibotTree)) });
const arkTree = scope({ tree: { name: 'string', kids: 'tree[]' } }).export().tree;
const tree = { name: 'a', kids: [{ name: 'b', kids: [] }] };

/** The schema of the param `p`, values that it accepts, and values with a wrong name or type. */
type Case<S> = [schema: S, valid: unknown[], invalid: unknown[]];

const zodCases: Case<z.ZodType>[] = [
  [z.string().trim().max(2), [' ab '], [1]],
  [z.string().regex(/^[\w-.]+(a)\1$/i), ['XAA'], [null]],
  [z.url(), ['https://example.com/Köln?a[]=1'], [{}]],
  [z.iso.datetime({ local: true }), ['2030-01-31T09:30:00'], [0]],
  [z.number().overwrite(Math.round).int(), [1.5], ['1']],
  [z.string().meta({ unit: 'kg' }).default('a'), [undefined, 'b'], [[]]],
  [z.any(), [null, { a: [{ b: 1 }] }], []],
  [z.literal(['a', 1]), ['a', 1], [true]],
  [z.object({ a: z.string() }).nullable(), [null, { a: '' }], [{ b: '' }, { a: 1 }]],
  [
    z.union([z.strictObject({ a: z.string() }), z.looseObject({ b: z.number() })]),
    [{ a: '' }, { b: 1, c: { d: 1 } }],
    [1],
  ],
  [
    z.discriminatedUnion('t', [
      z.object({ t: z.literal('a'), x: z.string() }),
      z.object({ t: z.literal('b'), x: z.object({ y: z.null() }) }),
    ]),
    [
      { t: 'a', x: '' },
      { t: 'b', x: { y: null } },
    ],
    [
      { t: 'a', x: 1 },
      { t: 'b', x: { z: null } },
    ],
  ],
  [z.xor([z.string().max(1), z.string().min(3)]), ['a', 'abc'], [1]],
  [z.intersection(z.object({ a: z.string() }), z.object({ b: z.number() })), [{ a: '', b: 1 }], [{ c: 1 }]],
  [
    z.record(
      z
        .string()
        .toLowerCase()
        .regex(/^[a-z]$/),
      z.object({ n: z.number() }),
    ),
    [{ A: { n: 1 } }],
    [{ a: { m: 1 } }],
  ],
  [z.record(z.enum(['a', 'b']), z.number()), [{ a: 1, b: 2 }], [{ a: '' }]],
  [z.looseRecord(z.string().regex(/^a/), z.number()), [{ a: 1, b: { c: '' } }], [[]]],
  [z.object({ a: z.string() }).catchall(z.number()), [{ a: '', b: 1 }], [{ b: '' }]],
  [z.tuple([z.string(), z.number().optional()]), [[''], ['', 1]], [[1]]],
  [z.tuple([z.string()], z.object({ a: z.null() })), [['', { a: null }]], [['', { b: null }]]],
  [z.union([z.array(z.object({ a: z.null() })), z.array(z.unknown())]), [[{ b: 1 }]], [{}]],
  [zodTree, [tree, { name: ' a ', kids: [] }], [{ kids: [{ kids: [{ age: 1 }] }] }]],
  [z.json(), [{ a: [1, { b: null }] }, 'a'], []],
];

const valibotCases: Case<v.GenericSchema>[] = [
  [v.pipe(v.string(), v.url()), ['https://example.com/Köln'], [1]],
  [v.pipe(v.string(), v.isoTime()), ['09:30'], [1]],
  [v.pipe(v.number(), v.integer()), [1e21], ['1']],
  [v.optional(v.picklist(['a', 'b']), 'a'), [undefined, 'b'], [1]],
  [v.nullable(v.strictObject({ a: v.string() })), [null, { a: '' }], [{ b: '' }]],
  [
    v.variant('t', [v.object({ t: v.literal('a') }), v.object({ t: v.literal('b'), x: v.number() })]),
    [{ t: 'a' }, { t: 'b', x: 1 }],
    [{ t: 1 }],
  ],
  [v.intersect([v.object({ a: v.string() }), v.object({ b: v.number() })]), [{ a: '', b: 1 }], [{ c: 1 }]],
  [v.record(v.string(), v.number()), [{ a: 1 }], [{ a: '' }]],
  [v.objectWithRest({ a: v.string() }, v.unknown()), [{ a: '', b: { c: 1 } }], [{ a: 1 }]],
  [v.looseObject({ a: v.string() }), [{ a: '', b: { c: 1 } }], [{ a: 1 }]],
  [v.looseTuple([v.string()]), [['', { a: 1 }]], [[1]]],
  [v.tupleWithRest([v.string()], v.number()), [['', 1]], [['', '']]],
  [valibotTree, [tree], [{ kids: [{ age: 1 }] }]],
];

const arkCases: Case<unknown>[] = [
  [type('string.url'), ['https://example.com/Köln'], [1]],
  [type('string.trim'), [' a '], [1]],
  [type('number.integer > 0'), [1e21], ['1']],
  [type("'a' | 'b' | 1 | null"), ['a', 1, null], [true]],
  [type({ a: 'string' }).or({ b: 'number' }), [{ a: '' }, { b: 1 }], [{ c: 1 }]],
  [type('object'), [{ a: { b: 1 } }], [1]],
  [type({ a: 'string', '[string]': 'unknown' }), [{ a: '', b: { c: 1 } }], [{ a: 1 }]],
  [type('Record<string, number>'), [{ a: 1 }], [{ a: '' }]],
  [type({ '[/^a/]': 'number' }), [{ a: 1, b: '' }], [1]],
  [type(['string', 'number?']), [[''], ['', 1]], [[1]]],
  [type(['string', '...', 'number[]']), [['', 1]], [['', '']]],
  [arkTree, [tree], [{ kids: [{ age: 1 }] }]],
];

function checkCases<S>(cases: readonly Case<S>[], objectOf: (p: S) => unknown): void {
  const wrong: string[] = [];
  for (const [index, [inner, valid, invalid]] of cases.entries()) {
    const schema = objectOf(inner) as ObjectSchema;
    const errorOf = checkerOf(schema);
    for (const p of valid) {
      const params = p === undefined ? {} : { p };
      const { issues } = schema['~standard'].validate(params) as { issues?: unknown };
      if (issues !== undefined) wrong.push(`case ${index} is not valid: ${JSON.stringify(params)}`);
      else if (errorOf(params) !== undefined) wrong.push(`case ${index}: ${errorOf(params)}`);
    }
    for (const p of invalid) if (errorOf({ p }) === undefined) wrong.push(`case ${index} accepts ${JSON.stringify(p)}`);
    if (errorOf({ q: 1 }) !== 'params.q is not a known field') wrong.push(`case ${index} accepts another param`);
  }
  assert.deepEqual(wrong, []);
}

test('only the names and types of a zod schema are checked', () => checkCases(zodCases, (p) => z.object({ p })));

test('only the names and types of a Valibot schema are checked', () =>
  checkCases(valibotCases, (p) => toStandardJsonSchema(v.object({ p }))));

test('only the names and types of an ArkType schema are checked', () =>
  checkCases(arkCases, (p) => type({ p: p as 'string' })));

test('params can be recursive or a union at their root', () => {
  for (const schema of [zodTree, toStandardJsonSchema(valibotTree), arkTree]) {
    const errorOf = checkerOf(schema);
    assert.deepEqual([errorOf(tree), errorOf(undefined)], [undefined, undefined]);
    assert.equal(errorOf({ kids: [{ age: 1 }] }), 'params.kids[0].age is not a known field');
  }
  const errorOf = checkerOf(z.union([z.object({ a: z.string() }), z.object({ b: z.number() })]));
  assert.deepEqual([errorOf({ b: 1 }), errorOf({ c: 1 })], [undefined, 'params.c is not a known field']);
});

test('a schema of any depth is accepted for a service with providers', () => {
  let [schema, params]: [z.ZodType, unknown] = [z.string(), ''];
  for (let level = 0; level < 20; level++) [schema, params] = [z.object({ a: schema.nullable() }), { a: params }];
  assert.equal(checkerOf(schema)(params), undefined);
});

test('a definition without params accepts none, and one without a JSON Schema accepts all', () => {
  const errorOf = checkerOf(undefined);
  assert.deepEqual([errorOf(undefined), errorOf({ a: 1 })], [undefined, 'params.a is not a known field']);
  assert.equal(load({}, { services: { a: { ...shop.price, params: true } } }).service('a').params, undefined);
});

test('the whole schema is enforced for a pushed service and for a source', () => {
  const schemas = [
    z.object({ id: z.string().max(2) }),
    toStandardJsonSchema(v.object({ id: v.pipe(v.string(), v.maxLength(2)) })),
    type({ id: 'string <= 2' }),
  ];
  for (const schema of schemas) {
    const errorOf = checkerOf(schema, push);
    assert.deepEqual([{ id: 'ab' }, { id: 'abc' }, {}].map(errorOf), [
      undefined,
      'params.id must have at most 2 characters',
      'params.id is required',
    ]);
  }
  const params = z.toJSONSchema(z.object({ id: z.enum(['a']) }), { io: 'input' });
  const withSource = { services: [{ name: 'a', source: { command: ['cat', '{id}'], every: '1s' } }] };
  assert.deepEqual(load(withSource, { services: { a: { ...shop.price, params } } }).service('a').params, { ...params });
});

test('a source or pushed service needs a JSON Schema without dropped defaults', () => {
  const withSource = { services: [{ name: 'a', source: { command: ['date'], every: '1s' } }] };
  for (const [configuration, a] of [
    [withSource, shop.price],
    [{}, shop.notices],
  ] as const) {
    expectLines(errorsOf(configuration, { services: { a: { ...a, params: true } } }), [
      /shop\.json:7:17: \$\.services\.a\.params: .* has no handler to check its params/,
    ]);
    expectLines(
      errorsOf(configuration, { services: { a: { ...a, params: { type: 'object' }, defaults: ['params.day'] } } }),
      [/has no handler to apply the default of params\.day/],
    );
  }
});

test('a pushed service needs one type for each param, and no schema if it has none', () => {
  const errors = (params?: object) => errorsOf({}, { services: { a: { ...shop.notices, params } } });
  assert.deepEqual(errors(), []);
  expectLines(errors({ properties: { id: { type: ['string', 'number'] } } }), [
    /shop\.json:.*\$\.services\.a\.params: the schema leaves the type of the param "id" open/,
  ]);
});
