import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expectLines, linesOfServices } from './helpers.js';

const linesOf = (options: object) => linesOfServices({ code: 1, push: true, ...options });
const withId = (id: unknown) => ({ properties: { id } });
const tagged = (kind: string, type: string) => ({
  properties: { kind: { const: kind }, id: { type } },
  required: ['kind'],
});

test('a pushed service without a schema is refused with lines that cure it', () => {
  for (const options of [{}, { perUser: true }]) {
    const lines = linesOf(options);
    expectLines(lines, [/a pushed service needs a params schema/]);
    const cures = lines[0]!.match(/"params": \{ "properties": (\{\}|.*?"\]) \}/g) ?? [];
    assert.equal(cures.length, 2);
    for (const cure of cures) assert.deepEqual(linesOf({ ...options, ...JSON.parse(`{${cure}}`) }), []);
  }
});

test('a schema that leaves the type of a pushed param open is refused', () => {
  const open: [subject: string, params: object][] = [
    ['the params', {}],
    ['the params', { anyOf: [withId({ type: 'string' }), {}] }],
    ['the param "id"', withId({})],
    ['the param "id"', withId(true)],
    ['the param "id"', withId({ minLength: 1 })],
    ['the param "id"', withId({ type: ['string', 'integer'] })],
    ['the param "id"', withId({ enum: ['42', 42] })],
    ['the param "id"', withId({ type: 'array' })],
    ['the param "id"', withId({ type: 'array', items: { type: ['string', 'boolean'] } })],
    ['the param "id"', { ...withId({ $ref: '#/$defs/id' }), $defs: { id: { type: ['string', 'number'] } } }],
    ['the param "id"', { anyOf: [withId({ type: 'string' }), withId({ type: 'integer' })] }],
    ['the param "id"', { anyOf: [tagged('user', 'string'), tagged('user', 'integer')] }],
    ['additional properties', { additionalProperties: true }],
    ['pattern properties', { patternProperties: { '^x': {} } }],
  ];
  for (const [subject, params] of open)
    expectLines(linesOf({ params }), [new RegExp(`the schema leaves the type of ${subject} open`)]);
});

test('a schema in which each text of a URL has one meaning is accepted', () => {
  const definite = [
    { type: 'object' },
    { type: 'integer' },
    { ...withId({ type: 'string' }), additionalProperties: false },
    withId({ type: ['integer', 'number', 'null'] }),
    withId({ enum: ['1', '2'] }),
    withId({ anyOf: [{ const: 'all' }, { type: 'integer' }] }),
    withId({ type: 'array', items: { type: 'integer' } }),
    withId({ type: 'array', prefixItems: [{ type: 'integer' }, { type: 'string' }] }),
    withId({ additionalProperties: true }),
    { oneOf: [tagged('user', 'string'), tagged('order', 'integer')] },
    { additionalProperties: { type: 'string' } },
  ];
  for (const params of definite) assert.deepEqual(linesOf({ params }), [], JSON.stringify(params));
});
