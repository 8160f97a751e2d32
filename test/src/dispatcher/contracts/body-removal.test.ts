import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { defineContract, type Schema, value } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import { bodyIdOf, DataMessage, encodeMessage, Flag, Type } from '@trunkline/proto/internal';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { scope, type } from 'arktype';
import * as v from 'valibot';
import * as z from 'zod';
import { bodyIdFor } from '../../../../contract/dist/body-id.js';
import { Boundary } from '../../../../dispatcher/dist/bodies/boundary.js';
import { removedRead } from '../../../../dispatcher/dist/bodies/removed-reads.js';
import { fieldReadsOf } from '../../../../dispatcher/dist/filters/field-reads.js';
import { repository } from '../../support/command.js';
import { errorsOf } from './helpers.js';

const contractOf = (body: Schema) => defineContract({ it: value(1, { body }) });
const exported = (body: Schema) => describeContract(contractOf(body)).services.it!.body as object;
const remove = (schema: object, text: string) => new Boundary(schema).text(text);

/** Every field named `secret` must be removed from the body, and nothing else. */
function check(schema: object, body: unknown): void {
  const expected = JSON.stringify(body, (name, each) => (name === 'secret' ? undefined : each));
  assert.equal(remove(schema, JSON.stringify(body)), expected);
  assert.deepEqual(JSON.parse(remove(schema, JSON.stringify(body, null, 2))), JSON.parse(expected));
}

const secret = { token: 'x' };
const row = { secret, id: 1 };
const bodies = {
  nested: { list: [row, row], secret, maybe: row, none: null, pair: [row, 'a'], byName: { any: row } },
  tagged: [
    { kind: 'a', id: 1, secret },
    { secret, kind: 'b', name: 'n' },
  ],
  untagged: [row, { id: 1, name: 'n', secret }],
  both: { id: 1, secret, name: 'n' },
  tree: { id: 1, secret, children: [{ id: 2, children: [row] }] },
  loose: { id: 1, more: { any: 1 } },
};

const zRow = z.object({ id: z.int() });
const zTree: z.ZodType = z.object({ id: z.int(), children: z.array(z.lazy(() => zTree)).optional() });
const vRow = v.object({ id: v.number() });
const vTree: v.GenericSchema = v.object({ id: v.number(), children: v.optional(v.array(v.lazy(() => vTree))) });
const aRow = type({ id: 'number' });
const valibot = (schema: v.GenericSchema) => toStandardJsonSchema(schema) as Schema;

const libraries: Record<string, Record<keyof typeof bodies, Schema>> = {
  zod: {
    nested: z.object({
      list: z.array(zRow),
      maybe: zRow.nullable(),
      none: zRow.nullable(),
      pair: z.tuple([zRow, z.string()]),
      byName: z.record(z.string(), zRow),
    }),
    tagged: z.array(
      z.discriminatedUnion('kind', [
        zRow.extend({ kind: z.literal('a') }),
        z.object({ kind: z.literal('b'), name: z.string() }),
      ]),
    ),
    untagged: z.array(z.union([zRow, zRow.extend({ name: z.string() })])),
    both: zRow.and(z.object({ name: z.string() })),
    tree: zTree,
    loose: z.looseObject({ id: z.int() }),
  },
  Valibot: {
    nested: valibot(
      v.object({
        list: v.array(vRow),
        maybe: v.nullable(vRow),
        none: v.nullable(vRow),
        pair: v.tuple([vRow, v.string()]),
        byName: v.record(v.string(), vRow),
      }),
    ),
    tagged: valibot(
      v.array(
        v.variant('kind', [
          v.object({ kind: v.literal('a'), id: v.number() }),
          v.object({ kind: v.literal('b'), name: v.string() }),
        ]),
      ),
    ),
    untagged: valibot(v.array(v.union([vRow, v.object({ id: v.number(), name: v.string() })]))),
    both: valibot(v.intersect([vRow, v.object({ name: v.string() })])),
    tree: valibot(vTree),
    loose: valibot(v.looseObject({ id: v.number() })),
  },
  ArkType: {
    nested: type({
      list: aRow.array(),
      maybe: aRow.or('null'),
      none: aRow.or('null'),
      pair: [aRow, 'string'],
      byName: { '[/^a/]': aRow },
    }),
    tagged: type({ kind: '"a"', id: 'number' }).or({ kind: '"b"', name: 'string' }).array(),
    untagged: type({ id: 'number', 'age?': 'number' }).or({ id: 'number', name: 'string' }).array(),
    both: aRow.and({ name: 'string' }),
    tree: scope({ node: { id: 'number', 'children?': 'node[]' } }).export().node,
    loose: type({ id: 'number', '[string]': 'unknown' }),
  },
};

for (const [library, schemas] of Object.entries(libraries)) {
  test(`only the fields remain that a schema of ${library} declares`, () => {
    for (const [name, body] of Object.entries(bodies)) check(exported(schemas[name as keyof typeof bodies]), body);
  });
}

test('only the fields remain that a schema of TypeBox or Pydantic declares', () => {
  const file = join(repository, 'test/fixtures/params-schemas/schemas.json');
  const generated: { generator: string; schemas: Record<string, object> }[] = JSON.parse(readFileSync(file, 'utf8'));
  const typebox = {
    records: { labels: { a: 'b' }, counts: { 7: 1, secret }, secret },
    union: { by: 'name', value: 'n', page: { size: 1, secret }, secret },
    intersection: { size: 1, secret, name: 'n' },
    closedIntersection: { size: 1, secret, name: 'n' },
    tree: { root: { name: 'a', children: [{ name: 'b', secret }] } },
  };
  const pydantic = {
    AnyOrder: { quantity: 1, secret },
    Condition: { field: 'a', unless: { field: 'b', secret }, children: [{ field: 'c', unless: null, secret }] },
    Area: { center: [1, 2], weights: { buy: 1, secret }, labels: { a: 'b' }, extra: { any: {} }, secret },
  };
  const cases = { typebox, '@sinclair/typebox': typebox, pydantic };
  for (const [name, samples] of Object.entries(cases)) {
    const { schemas } = generated.find(({ generator }) => generator === name)!;
    for (const [schema, body] of Object.entries(samples)) check(schemas[schema]!, body);
  }
});

test('a field of another alternative, and an item after a tuple, are not declared', () => {
  const union = exported(libraries.zod!.tagged);
  assert.equal(remove(union, '[{"kind":"a","id":1,"name":"n"}]'), '[{"kind":"a","id":1}]');
  assert.equal(remove(exported(valibot(v.tuple([vRow]))), '[{"id":1},{"id":2}]'), '[{"id":1}]');
  assert.equal(remove(exported(valibot(v.looseTuple([vRow]))), '[{"id":1},{"a":2}]'), '[{"id":1},{"a":2}]');
});

test('what remains keeps its text, and unusual names are ordinary fields', () => {
  const schema = JSON.parse('{"properties":{"id":{},"__proto__":{"properties":{"a":{}}},"é\\"":{}}}');
  for (const [sent, expected] of [
    ['{"x":1,"id":18446744073709551615}', '{"id":18446744073709551615}'],
    ['{"id":[1.10,1e400,-0,"\\ud800\\\\"],"x":"\\"}"}', '{"id":[1.10,1e400,-0,"\\ud800\\\\"]}'],
    ['{"constructor":1,"toString":2,"__proto__":{"a":1,"__proto__":2}}', '{"__proto__":{"a":1}}'],
    ['{"__proto__":{"b":1},"__proto__":{"a":1}}', '{"__proto__":{},"__proto__":{"a":1}}'],
    ['{"\\u0069d":1,"\\u0078":2,"é\\"":3}', '{"\\u0069d":1,"é\\"":3}'],
    [' { "id" : 1 }\n', ' { "id" : 1 }\n'],
  ])
    assert.equal(remove(schema, sent!), expected);
});

test('a body is refused if undeclared fields could hide in it, but values are not validated', () => {
  const schema = exported(z.object({ id: z.int(), owner: zRow }));
  for (const [sent, message] of [
    ['{"id":NaN}', 'the body is not JSON'],
    ['{"id":{"a":1}}', 'body.id is an object, but the contract declares a single value'],
    ['[{"id":1}]', 'body is an array, but the contract declares an object'],
    ['{"id":1,"owner":"{\\"a\\":1}"}', 'body.owner is a single value, but the contract declares an object'],
    ['{"error":"expired"}', 'body has none of its declared fields, such as "id"'],
  ])
    assert.throws(() => remove(schema, sent!), { code: 'BODY_INVALID', message });
  for (const sent of ['{"id":"1"}', '{"id":1,"owner":null}', '']) assert.equal(remove(schema, sent), sent);
  assert.throws(() => remove(exported(libraries.zod!.tagged), '[{"kind":"c","id":1}]'), /body\[0\] matches no alt/);
  const deep = `${'{"id":1,"children":['.repeat(5000)}${']}'.repeat(5000)}`;
  assert.throws(() => remove(exported(zTree), deep), /is nested deeper than 512 levels/);
});

test('a tombstone keeps its declared fields, and loses a body that does not fit', () => {
  const boundary = new Boundary(exported(zRow));
  const bodyOf = (body: unknown) =>
    new DataMessage(boundary.message(encodeMessage({ type: Type.RESPONSE, flags: Flag.REMOVED }, body)), 0).text();
  assert.deepEqual([bodyOf(row), bodyOf('deleted')], ['{"id":1}', '']);
});

test('the schema decides whether plain text is a string, and its shape does not', () => {
  const sent = (schema: object, body: unknown) => {
    const message = encodeMessage({ type: Type.RESPONSE }, body, { key: 'k', contentType: 'text/plain' });
    const boundary = new Boundary(schema);
    return new DataMessage(boundary.message(boundary.message(message)), 0);
  };
  for (const text of ['plain text', '1.10', 'null', '{"a":1}', '"quoted"', 'größer']) {
    const message = sent(exported(z.string()), text);
    assert.deepEqual([message.json(), message.isJson, message.key, message.contentType], [text, true, 'k', '']);
  }
  assert.equal(sent(exported(z.string()), { toJSON: () => 'encoded' }).json(), 'encoded');
  for (const schema of [{ type: 'number' }, { enum: [1, 2] }]) assert.equal(sent(schema, '1').json(), 1);
  assert.equal(sent(exported(z.union([z.number(), z.literal('n/a')])), '42').json(), 42);
  assert.equal(sent({ enum: ['up', 'down'] }, 'up').json(), 'up');
});

test('a filter on an absent field needs that field in every alternative of the body', () => {
  const read = (body: Schema, filter: string) =>
    removedRead(fieldReadsOf(filter), new Boundary(exported(body)).shape, 'fields');
  const [ticket, comment] = [z.object({ type: z.literal('ticket') }), z.object({ type: z.literal('comment') })];
  const internal = { internal: z.boolean().optional() };
  const inOne = z.discriminatedUnion('type', [ticket.extend(internal), comment]);
  const inBoth = z.discriminatedUnion('type', [ticket.extend(internal), comment.extend(internal)]);
  for (const field of ['body.internal', 'attrs.internal']) {
    assert.equal(read(inOne, `!has(${field})`), `reads ${field}`);
    assert.equal(read(inOne, `${field} == false`), undefined);
    assert.equal(read(inBoth, `!has(${field})`), undefined);
  }
  assert.equal(read(z.string(), '!has(attrs.internal)'), 'reads attrs.internal');
});

test('a sender states its body only if its library removes undeclared fields', () => {
  const idOf = (body: Schema) => bodyIdFor(contractOf(body).it);
  for (const body of [zRow, zTree, valibot(vRow), aRow.onDeepUndeclaredKey('delete')])
    assert.equal(idOf(body), bodyIdOf(exported(body)));
  assert.deepEqual([idOf(aRow), idOf(vRow)], [0, 0]);
  assert.equal(bodyIdOf(false), 6402852824565527);
});

test('check refuses a role filter that reads a removed field', () => {
  const body = exported(z.object({ id: z.int(), items: z.array(zRow), more: z.unknown() }));
  const services = { orders: { code: 1, kind: 'table', body }, log: { code: 2, kind: 'queue', body } };
  const errors = (filter: string, role: object = { subscribe: ['orders'] }) => {
    const recorded = [{ name: 'orders', record: { queue: 2, params: [{}] } }];
    return errorsOf({ services: recorded, access: { roles: { user: { ...role, filter } } } }, { services }).join();
  };
  for (const filter of ['body.id == claims.sub', 'body.more.any == 1', 'body.items.all(body, body.id > 0)'])
    assert.equal(errors(filter), '');
  for (const filter of ['body.owner == claims.sub', '!has(body.owner)', '!("owner" in body)', 'body["owner"] == 1'])
    assert.match(errors(filter), /^\$\.access\.roles\.user\.filter: this filter reads body\.owner, .* of "orders"/);
  for (const filter of ['body.items.exists(item, item.owner == 1)', 'body.items[0].owner == 1'])
    assert.match(errors(filter), /reads body\.items\[…\]\.owner/);
  assert.match(errors('body.owner == 1', { consume: ['log'] }), /reads body\.owner/);
  assert.equal(errors('body.owner == 1', { subscribe: [3] }), '');
  for (const filter of ['body.all(name, name != "owner")', 'size(body) == 3', '!(claims.sub in body)'])
    assert.match(errors(filter), /reads body\[…\],/);
  assert.equal(errors('size(body.items) > 0 && body.more.all(name, name != "owner") && size(body.id) > 0'), '');
});

test('check refuses a role filter that depends on an attribute which is removed with its field', () => {
  const errors = (kind: string, filter: string, more: object = {}) => {
    const access = { roles: { user: { subscribe: ['notes'], filter } } };
    const services = { notes: { code: 1, kind, body: exported(zRow) } };
    return errorsOf({ services: [{ name: 'notes', ...more }], access }, { services }).join();
  };
  const source = { source: { command: ['notes'] } };
  for (const filter of [
    '!has(attrs.internal)',
    '!exists(attrs["internal"])',
    '!("internal" in attrs)',
    'has(attrs.internal) == false',
    'has(attrs.internal) ? false : true',
    'attrs.all(name, name != "internal")',
    'attrs.size() == 1',
  ]) {
    for (const more of [source, {}]) assert.match(errors('events', filter, more), /this filter reads attrs/, filter);
    assert.equal(errors('push', filter), '');
  }
  // A provider may set an attribute of its own, and these filters match nothing without it.
  for (const filter of ['attrs.team != "a"', 'key == "a" || has(attrs.team) && attrs.team == "a"']) {
    assert.equal(errors('events', filter), '');
    assert.match(errors('events', filter, source), /reads attrs\.team/);
  }
  assert.equal(errors('events', '!has(attrs.id)', source), '');
});

test('check refuses a role filter that can match without attributes, if the source sets none', () => {
  const sources = { api: { http: 'http://127.0.0.1', budget: '1/1s' }, feed: { websocket: 'ws://127.0.0.1' } };
  const contract = { services: { notes: { code: 1, kind: 'events', body: exported(zRow) } } };
  const errors = (filter: string, options: object, role: object = { subscribe: [1] }) => {
    const access = { roles: { user: { ...role, filter } } };
    const queue = { code: 2, name: 'log', kind: 'queue', storage: 'memory' };
    return [
      errorsOf({ sources, services: [{ name: 'notes', ...options }, queue], access }, contract).join(),
      errorsOf({ sources, services: [{ code: 1, name: 'notes', ...options }, queue], access }, { texts: {} }).join(),
    ];
  };
  for (const source of [
    { name: 'api', path: '/', every: '1m' },
    { name: 'api', path: '/', stream: 'sse' },
    { name: 'feed' },
    { command: ['notes'], body: '' },
    { command: ['notes'], every: '1m' },
  ]) {
    const record = { queue: 2, params: [{}] };
    for (const error of [
      ...errors('!has(attrs.id)', { source }),
      ...errors('!has(attrs.id)', { source, providers: 'dynamic' }),
      ...errors('!has(attrs.id)', { source, record }, { consume: [2] }),
    ])
      assert.match(error, /attrs\.id is absent, and the source of "notes" sets no attributes; read body\.id instead/);
    assert.deepEqual(errors('!has(body.id)', { source }), ['', '']);
    assert.deepEqual(errors('!has(attrs.originRemoved)', { source, record }, { consume: [2] }), ['', '']);
  }
  assert.deepEqual(errors('!has(attrs.id)', { source: { command: ['notes'] } }), ['', '']);
});

test('check refuses a source for a body without a JSON Schema', () => {
  const services = [{ name: 'price', source: { command: ['price'], every: '1m' } }];
  assert.match(
    errorsOf({ services }, { services: { price: { code: 1, kind: 'value', body: true } } }).join(),
    /^\$\.services\[0\]\.source: the body of "price" has no JSON Schema/,
  );
});
