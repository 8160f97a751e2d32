import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineContract, queue, type Schema, table } from '@trunkline/contract';
import { ValidationError } from '@trunkline/contract/subscriber';
import { toStandardJsonSchema } from '@valibot/to-json-schema';
import { type } from 'arktype';
import * as v from 'valibot';
import * as z from 'zod';
import { stored } from '../support/memory-queue-system.js';
import { startWith } from './system.js';

interface Schemas {
  readonly Form: Schema<{ name: string; kg: number; speed?: string | undefined }, { name: string; speed: string }>;
  readonly Row: Schema<{ id: number }>;
}

const valibot = {
  Form: v.object({
    name: v.pipe(v.string(), v.minLength(1)),
    kg: v.pipe(v.number(), v.minValue(1)),
    speed: v.optional(v.string(), 'normal'),
  }),
  Row: v.object({ id: v.number() }),
};
const libraries: Record<string, Schemas> = {
  zod: {
    Form: z.object({ name: z.string().min(1), kg: z.number().min(1), speed: z.string().default('normal') }),
    Row: z.object({ id: z.int() }),
  },
  Valibot: valibot,
  'Valibot with JSON Schemas': { Form: toStandardJsonSchema(valibot.Form), Row: toStandardJsonSchema(valibot.Row) },
  ArkType: {
    Form: type({ name: 'string > 0', kg: 'number >= 1', speed: 'string = "normal"' }),
    Row: type({ id: 'number' }).onDeepUndeclaredKey('delete'),
  },
};

for (const [library, { Form, Row }] of Object.entries(libraries)) {
  const shop = defineContract({
    quote: call(1, { params: Form, body: Row }),
    rows: table(2, { body: Row }),
    jobs: queue(3, { body: Form }),
  });

  test(`${library}: a handler gets parsed params, and a reader only the declared fields`, async (t) => {
    const { provider, client, done, system } = await startWith(t, shop);
    const row = { id: 1, passwordHash: 'x' };
    const seen: unknown[] = [];
    provider.provideCall(shop.quote, ({ params }) => {
      seen.push(params);
      return row;
    });
    provider.provideTable(shop.rows, (rows) => rows.replace([row], ({ id }) => id));
    const given = { name: 'boots', kg: 2 };
    assert.deepEqual((await done(client.request(shop.quote, { params: given }))).json(), { id: 1 });
    const rows = client.table(shop.rows);
    await done(rows.ready());
    assert.deepEqual([...rows], [['1', { id: 1 }]]);

    client.consume(shop.jobs, {}, (job) => seen.push(job.json()));
    await done(provider.publish(shop.jobs, given));
    await stored(system);
    const parsed = { name: 'boots', kg: 2, speed: 'normal' };
    assert.deepEqual(seen, [parsed, parsed]);
  });

  test(`${library}: the caller gets all issues as data, and the provider refuses what was not checked`, async (t) => {
    const { provider, client, done, system, errors } = await startWith(t, shop);
    provider.provideCall(shop.quote, () => assert.fail('the handler ran'));
    const params = { name: '', kg: 0 };
    for (const [code, attempt] of [
      ['PARAMS_INVALID', client.request(shop.quote, { params })],
      ['BODY_INVALID', provider.publish(shop.jobs, params)],
      ['BODY_INVALID', provider.publishMany(shop.jobs, [{ body: { name: 'a', kg: 1 } }, { body: params }])],
    ] as const) {
      const error = await attempt.catch((thrown) => thrown);
      assert.ok(error instanceof ValidationError);
      assert.equal(error.code, code);
      assert.deepEqual(error.issues.map(({ path }) => path).sort(), [['kg'], ['name']]);
    }
    await system.settle();
    assert.ok(!system.wire.some(({ type }) => type === 'REQUEST' || type === 'PUBLISH'), 'nothing was sent');
    await assert.rejects(done(client.plain.request(1, { params })), {
      code: 'PARAMS_INVALID',
      message: /^quote: params\.\w+: .*; params\.\w+: /,
    });
    assert.deepEqual(errors, []);
  });
}

test('the dispatcher accepts params that only their original schema understands', async (t) => {
  const cases: [z.ZodType, unknown, unknown][] = [
    [z.string().trim().max(2), 'ab ', 'ab'],
    [z.string().regex(/^[a-z]+$/i), 'AB', 'AB'],
    [z.url(), 'https://example.com/Köln', 'https://example.com/Köln'],
    [z.union([z.object({ a: z.int() }), z.null()]), { a: 1 }, { a: 1 }],
    [z.string().default(() => 'computed'), undefined, 'computed'],
    [z.string().refine(async (text) => text === 'later'), 'later', 'later'],
  ];
  const services = cases.map(
    ([x], at) => [`s${at}`, call(at + 1, { params: z.object({ x }), body: z.unknown() })] as const,
  );
  const shop = defineContract(Object.fromEntries(services));
  const { provider, client, done } = await startWith(t, shop);
  for (const [at, [, x, parsed]] of cases.entries()) {
    provider.provideCall(shop[`s${at}`]!, ({ params }) => params.x);
    assert.deepEqual((await done(client.request(shop[`s${at}`]!, { params: { x } }))).json(), parsed);
  }
});

test('an error lists ten issues in its message, and all as data', async (t) => {
  const shop = defineContract({ sum: call(1, { params: z.object({ list: z.array(z.int()) }) }) });
  const { client } = await startWith(t, shop);
  const error = await client.request(shop.sum, { params: { list: Array(12).fill(0.5) } }).catch((thrown) => thrown);
  assert.match(error.message, /params\.list\.9: [^;]*; and 2 more$/);
  assert.equal(error.issues.length, 12);
});
