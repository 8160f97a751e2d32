import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, command, defineContract, push, queue, table } from '@trunkline/contract';
import { Daemon } from '@trunkline/dispatcher';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { scope } from 'arktype';
import * as v from 'valibot';
import { z } from 'zod';

interface Tree {
  name: string;
  kids: Tree[];
}
const zodTree: z.ZodType<Tree, Tree> = z.object({ name: z.string().max(1), kids: z.array(z.lazy(() => zodTree)) });
const valibotTree: v.GenericSchema<Tree> = v.object({
  name: v.pipe(v.string(), v.maxLength(1)),
  kids: v.array(v.lazy(() => valibotTree)),
});
const arkTree = scope({ tree: { name: 'string <= 1', kids: 'tree[]' } }).export().tree;
const treeOf = (name: string): Tree => ({ name: 'a', kids: [{ name: 'b', kids: [{ name, kids: [] }] }] });

const contractOf = (row: z.ZodNumber) =>
  defineContract({
    quote: call(1, { params: zodTree, body: zodTree }),
    place: command(2, { perUser: true, params: arkTree, body: arkTree }),
    notices: push(3, { perUser: true, params: z.object({ topic: z.string() }), body: zodTree }),
    ship: queue(4, { body: toStandardJsonSchema(valibotTree) }),
    orders: table(5, {
      perUser: true,
      params: z.object({ days: z.number().min(1), note: z.string().default('') }),
      body: row,
    }),
  });

interface Document {
  readonly paths: Record<string, Record<string, { readonly parameters: readonly { name?: string }[] }>>;
}

test('the OpenAPI document has the complete schemas of a contract, and names the user only for a push', async (t) => {
  const contracts = [contractOf(z.number())];
  const services = [{ name: 'ship', storage: 'memory' as const }];
  const access = { roles: { any: { subscribe: 'all', provide: 'all', publish: 'all' } as const }, anonymous: 'any' };
  const daemon = await Daemon.start({
    configuration: {
      http: '127.0.0.1:0',
      contracts,
      services,
      access,
      acknowledge: [{ finding: 'any-user', role: 'any' }],
      log: { level: 'error' },
    },
  });
  t.after(() => daemon.stop());
  const read = async () => (await (await fetch(new URL('openapi.json', daemon.httpAddress))).json()) as Document;
  const checkerOf = (document: Document, path: string, rest: string) => {
    const pointer = `${path.replaceAll('/', '~1')}/${rest}/content/application~1json/schema`;
    return new Ajv2020({ strict: false }).addSchema(document, 'api').compile({ $ref: `api#/paths/${pointer}` });
  };
  const document = await read();
  for (const [path, part] of [
    ['/services/quote/request', 'post/requestBody'],
    ['/services/quote/request', 'post/responses/200'],
    ['/services/place/request', 'post/requestBody'],
    ['/services/place/request', 'post/responses/200'],
    ['/services/notices/publish', 'post/requestBody'],
    ['/queues/ship', 'post/requestBody'],
  ] as const) {
    const isValid = checkerOf(document, path, part);
    assert.deepEqual([isValid(treeOf('c')), isValid(treeOf('long'))], [true, false], `${path} ${part}`);
  }
  const paramsOf = (path: string, method: string) =>
    document.paths[path]![method]!.parameters.filter(({ name }) => name?.startsWith('params'));
  assert.deepEqual(paramsOf('/services/orders/value', 'get'), [
    { name: 'params.days', in: 'query', required: true, schema: { type: 'number', minimum: 1 } },
    { name: 'params.note', in: 'query', required: false, schema: { type: 'string' } },
  ]);
  assert.deepEqual(
    paramsOf('/services/notices/publish', 'post').map(({ name }) => name),
    ['params.topic', 'params.user'],
  );
  const withUser = Object.keys(document.paths).filter(
    (path) => path.startsWith('/services/') && /"(params\.)?user"/.test(JSON.stringify(document.paths[path])),
  );
  assert.deepEqual(withUser, ['/services/notices/publish']);

  const acceptsZero = async () => checkerOf(await read(), '/services/orders/value', 'get/responses/200')(0);
  assert.equal(await acceptsZero(), true);
  contracts[0] = contractOf(z.number().positive());
  await daemon.reloadOrThrow();
  assert.equal(await acceptsZero(), false);
});
