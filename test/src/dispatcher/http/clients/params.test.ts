import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { generated } from '../../params/samples.js';
import { failure, Site } from './site.js';

const nullable = (schema: object) => ({ anyOf: [schema, { type: 'null' }] });
const integers = { type: 'array', items: { $ref: '#/$defs/id' } };
const params = {
  $ref: '#/$defs/query',
  $defs: {
    id: { type: 'integer' },
    query: {
      properties: {
        tags: { type: ['array', 'null'], items: { type: 'string' } },
        ids: nullable(integers),
        some: { anyOf: [{ const: 'all' }, integers] },
        limit: nullable({ allOf: [{ $ref: '#/$defs/id' }, { minimum: 1 }] }),
        since: { anyOf: [{ type: 'string', format: 'date' }, { type: 'integer' }] },
        text: nullable({ type: 'string' }),
        pair: { type: 'array', prefixItems: [{ type: 'string' }, { type: 'boolean' }] },
      },
      patternProperties: { '^max': { type: 'number' } },
    },
  },
};

test('params in a URL get the types behind references, unions and nullable lists', async (t) => {
  const site = await Site.start(t, [
    { code: 1, params },
    { code: 2, params: generated.get('typebox union')! },
  ]);
  const cases: [code: number, query: string, expected: object][] = [
    [1, 'tags=a', { tags: ['a'] }],
    [1, 'tags=7', { tags: ['7'] }],
    [1, 'tags=null', { tags: null }],
    [1, 'ids=9007199254740993', { ids: [9007199254740993n] }],
    [1, 'ids=1&ids=2', { ids: [1, 2] }],
    [1, 'ids=[3]&some=all', { ids: [3], some: 'all' }],
    [1, 'some=4&limit=5&since=6&text=7', { some: [4], limit: 5, since: 6, text: '7' }],
    [1, 'limit=null&since=2030-01-31', { limit: null, since: '2030-01-31' }],
    [1, 'pair=true&pair=true&maxAge=1.5', { pair: ['true', true], maxAge: 1.5 }],
    [2, 'by=id&value=7', { by: 'id', value: 7 }],
    [2, 'by=name&value=7', { by: 'name', value: '7' }],
  ];
  const pathOf = (code: number, query: string) => `/services/${code}/stream?${query.replaceAll(/\w+=/g, 'params.$&')}`;
  for (const [code, query, expected] of cases) {
    await (await site.open(pathOf(code, query))).received('live');
    assert.deepEqual(site.upstream.at(-1)!.params, expected);
  }
  assert.match((await site.get(pathOf(1, 'limit=0'))).text, /params\.limit must be at least 1/);
  assert.match((await site.get(pathOf(1, 'ids=x'))).text, /params\.ids\[0\] must be of type integer/);
  assert.match((await site.get(pathOf(1, 'limit=1&limit=2'))).text, /params\.limit is given twice/);
});

test('every reference of a params schema resolves in the OpenAPI document', async (t) => {
  const schemas = [params, ...generated.values()];
  const site = await Site.start(
    t,
    schemas.map((each, index) => ({ code: index + 1, name: `s${index}`, params: each })),
  );
  const { text } = await site.get('/openapi.json');
  const document = JSON.parse(text);
  for (const [, reference] of text.matchAll(/"(?:\$ref|market|limit)":"([^"]*)"/g)) {
    assert.match(reference!, /^#\/components\/\w+\/[\w.-]+$/);
    const [kind, name] = reference!.split('/').slice(2);
    assert.ok(document.components[kind!][name!], reference);
  }
  assert.doesNotMatch(text, /"\$id"|"\$defs"/);
  assert.deepEqual(document.paths['/services/s0/value'].get.parameters[1], {
    name: 'params.ids',
    in: 'query',
    required: false,
    schema: nullable({ type: 'array', items: { $ref: '#/components/schemas/Params1.id' } }),
  });
});

test('the service view resolves the fields of a schema for the form of the console', async (t) => {
  const site = await Site.start(t, [
    { code: 1, params: generated.get('pydantic Quote')! },
    { code: 2, params: generated.get('typebox union')! },
  ]);
  const fieldsOf = async (code: number) => JSON.parse((await site.get(`/api/service?code=${code}`)).text).fields;
  assert.deepEqual(await fieldsOf(1), [
    { name: 'symbol', required: true, types: ['string'], description: 'Ticker symbol.' },
    {
      name: 'side',
      required: false,
      types: ['string'],
      choices: ['buy', 'sell'],
      default: 'buy',
      description: 'Side to show.',
    },
    { name: 'level', required: false, types: ['integer', 'null'], choices: [1, 2, null], default: null },
    { name: 'depth', required: false, types: ['integer'] },
  ]);
  assert.deepEqual(await fieldsOf(2), [
    { name: 'by', required: true, types: ['string'], choices: ['id', 'name'] },
    { name: 'value', required: true, types: ['integer', 'string'] },
    { name: 'page', required: false, types: ['object'] },
  ]);
});

/** Starts two services that answer with their params, one without and one with a schema. */
async function startEcho(t: TestContext): Promise<Site> {
  const schema = {
    properties: { n: { type: 'number' }, list: { type: 'array', items: { type: 'number' } }, text: {} },
  };
  const site = await Site.start(t, [
    { code: 20, cache: '1m', deadline: '1h' },
    { code: 21, cache: '1m', deadline: '1h', params: schema },
    { code: 22, kind: 'queue', storage: 'memory' },
  ]);
  site.provider.provide({ from: 20, to: 21 }, async ({ paramsBytes }) => paramsBytes);
  return site;
}

test('a number is refused if it has more digits than a double, and accepted however a double is printed', async (t) => {
  const site = await startEcho(t);
  const ask = async (literal: string) => [
    await site.post(`/services/20/request?params={"n":${literal}}`, ''),
    await site.post('/services/20/request', `\ufeff{"n":${literal}}`),
    await site.post(`/services/21/request?params.n=${literal}`, ''),
    await site.post('/services/21/request', `{"n":${literal}}`, 'application/octet-stream'),
  ];
  const accepted = [
    ['0.1', '0.1'],
    ['1.10', '1.1'],
    ['1e3', '1000'],
    ['0.10000000000000001', '0.1'],
    ['1.000000000000000056e-01', '0.1'],
    ['0.1000000000000000055511151231257827021181583404541015625', '0.1'],
    ['-1.500000000000000000000000', '-1.5'],
    ['0.00000000000000000000', '0'],
    ['1.00000381469726562', '1.0000038146972656'],
    ['4.9e-324', '5e-324'],
    ['12345678901234567890123', '12345678901234567890123'],
  ];
  for (const [literal, canonical] of accepted) {
    for (const { text } of await ask(literal!)) assert.equal(text, `{"n":${canonical}}`, literal);
  }
  for (const literal of ['1234567890.123456789', '1234567890.123456788', '1234567890123456789e-9', '1e-400']) {
    for (const reply of await ask(literal)) {
      assert.match(reply.text, /would be rounded/, literal);
      assert.equal(failure(reply), '400 PARAMS_INVALID');
    }
  }
  const long = '1234567890.123456789';
  assert.equal(failure(await site.get(`/services/21/value?params.list=1&params.list=${long}`)), '400 PARAMS_INVALID');
  assert.equal((await site.post(`/services/21/request?params.text=${long}`, '')).text, `{"text":"${long}"}`);
  assert.equal((await site.post('/services/21/request', `{"text":"é\\"${long}"}`)).text, `{"text":"é\\"${long}"}`);
});

test('bytes that are not UTF-8 are refused in params and options', async (t) => {
  const site = await startEcho(t);
  for (const query of ['params.text=%E9', 'params.%e8=a', 'params="%C3"', 'params.text=%C3a%A9']) {
    assert.equal(failure(await site.get(`/services/20/value?${query}`)), '400 PARAMS_INVALID', query);
  }
  assert.equal(failure(await site.post('/services/20/request', Buffer.from('"é"', 'latin1'))), '400 PARAMS_INVALID');
  assert.equal(failure(await site.post('/queues/22?id=%E9', '1')), '400 OPTION_INVALID');
  const { text } = await site.get('/services/20/value?params.text=%C3%a9%EF%BF%BD%25E9+5%&_=%E9');
  assert.equal(text, '{"text":"é\ufffd%E9 5%"}');
});
