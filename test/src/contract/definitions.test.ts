import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, command, defineContract, events, push, queue, type Service, table, value } from '@trunkline/contract';
import { describeContract, isContract } from '@trunkline/contract/internal/file';
import * as v from 'valibot';
import * as z from 'zod';
import { startWith } from './system.js';

const body = z.int();
const untyped = (define: unknown) => define as (code: unknown, options?: object) => never;
const refuses = (run: () => unknown, message: RegExp) => assert.throws(run, { code: 'OPTION_INVALID', message });

test('a definition names the option that is wrong', () => {
  refuses(() => untyped(call)(1, { param: body }), /call\(1\) has no option "param": use body, params, perUser/);
  refuses(() => untyped(queue)(1, { body, perUser: true }), /no option "perUser"/);
  refuses(() => untyped(value)(1), /needs the option body/);
  refuses(() => untyped(value)(1, { body: { type: 'string' } }), /body must be a Standard Schema/);
  refuses(() => untyped(table)(1, { body, perUser: 'yes' }), /perUser must be true or false/);
  for (const code of [0, 1.5, '1', 2 ** 32]) refuses(() => untyped(call)(code), /code must be an integer/);
  for (const deadline of ['1.5s', '0s', 20_000, '20']) refuses(() => untyped(call)(1, { deadline }), /deadline must/);
  refuses(() => untyped(queue)(1, { body, deadLetter: 'keep' }), /deadLetter must be an integer .*, or "drop"/);
});

test('a contract refuses a repeated code, an invalid name and a value that is no definition', () => {
  refuses(() => defineContract({ a: call(1), b: command(1) }), /a and b have the code 1/);
  for (const name of ['1a', 'a-b', '', '_a', 'a'.repeat(65)])
    refuses(() => defineContract({ [name]: call(1) }), /no valid service name/);
  refuses(() => defineContract({ a: body as never }), /a must be defined with/);
  assert.ok(isContract(defineContract({ ['a'.repeat(64)]: call(1), constructor: call(2) })));
  assert.ok(!isContract({ a: call(1) }) && !isContract({}) && !isContract(undefined));
});

test('the file has codes, kinds, options and schemas, but no defaults', () => {
  const params = z.object({
    default: z.string(),
    list: z.array(z.object({ id: z.uuid().default(() => crypto.randomUUID()) })),
  });
  const shop = defineContract({
    quote: call(1, { params, cache: '1m' }),
    place: command(2, { perUser: true, body: z.boolean() }),
    ship: queue(3, { body: z.string().transform(Number), deadLetter: 4, order: 'key', rate: '10/1s' }),
  });
  const { contract, services } = describeContract(shop);
  assert.equal(contract, 1);
  assert.deepEqual(services.place, {
    ...{ code: 2, kind: 'command', perUser: true, deadline: '20s', maxWait: '5s' },
    body: { type: 'boolean' },
  });
  assert.deepEqual(services.ship, {
    ...{ code: 3, kind: 'queue', deadLetter: 4, order: 'key', rate: '10/1s' },
    body: { type: 'string' },
  });
  assert.deepEqual(services.quote!.defaults, ['params.list.id']);
  assert.deepEqual(JSON.stringify(services.quote!.params).match(/"default":[^,]*/g), ['"default":{"type":"string"}']);
  assert.deepEqual(describeContract(shop), { contract, services }, 'a computed default does not change the file');
});

test('a schema without a JSON Schema is a warning, but an error for the params of a push', () => {
  const params = v.object({ id: v.number() });
  const warnings: string[] = [];
  const shop = defineContract({ a: call(1, { params, body: z.date().transform(String) }) });
  const { a } = describeContract(shop, (warning) => warnings.push(warning)).services;
  assert.deepEqual([a!.params, a!.body], [true, true]);
  assert.match(warnings.join('\n'), /a\.params has no JSON Schema \(this valibot schema.*\na\.body has no JSON Schema/);
  refuses(() => describeContract(defineContract({ a: push(1, { params, body }) })), /a pushed service needs/);
  const withDefault = push(1, { params: z.object({ room: z.string().default('lobby') }), body });
  refuses(() => describeContract(defineContract({ a: withDefault })), /a\.params\.room has a default/);
});

test('the warning names the replacement for a date, if zod reports one in what is sent', () => {
  const warningOf = (service: Service) => {
    const warnings: string[] = [];
    describeContract(defineContract({ a: service }), (warning) => warnings.push(warning));
    assert.equal(warnings.length, 1);
    return warnings[0]!;
  };
  const advice = /\. JSON cannot carry a date: use z\.iso\.datetime\(\) instead$/;
  const dated = z.object({ size: z.bigint(), at: z.array(z.date()).optional() });
  assert.match(warningOf(untyped(table)(1, { body: dated })), advice);
  assert.match(warningOf(untyped(queue)(1, { body: dated })), advice);
  refuses(() => describeContract({ a: untyped(push)(1, { params: dated, body }) }), advice);
  assert.doesNotMatch(warningOf(table(1, { body: z.date().transform(String) })), advice);
  assert.doesNotMatch(warningOf(untyped(table)(1, { body: z.object({ date: z.bigint() }) })), advice);
  assert.doesNotMatch(warningOf(untyped(queue)(1, { body: z.coerce.date() })), advice);
});

test('the export warns if a queue with another body has the code of a dead letter queue', () => {
  const warningsWith = (other: z.ZodType) => {
    const warnings: string[] = [];
    const shop = defineContract({ mail: queue(1, { body, deadLetter: 2 }), next: queue(2, { body: other }) });
    describeContract(shop, (warning) => warnings.push(warning));
    return warnings.join();
  };
  assert.match(warningsWith(z.string()), /^next receives the dead letters of mail, but has another body/);
  assert.deepEqual([warningsWith(z.int()), warningsWith(z.unknown())], ['', '']);
});

test('the export refuses a service that is no queue and has the code of a dead letter queue', () => {
  const shop = defineContract({ cancel: command(2), mail: queue(1, { body, deadLetter: 2 }) });
  refuses(() => describeContract(shop), /^cancel and the dead letter queue of mail have the code 2: change one/);
});

test('params must be an object, without a user if the service is per user', () => {
  refuses(() => describeContract({ a: untyped(call)(1, { params: z.string() }) }), /must describe an object/);
  const params = z.object({ user: z.string() });
  refuses(() => describeContract({ a: untyped(call)(1, { params, perUser: true }) }), /sets the param "user"/);
  assert.ok(describeContract(defineContract({ a: call(1, { params }) })).services.a);
});

test('each method refuses a code and a definition of another kind', async (t) => {
  const shop = defineContract({ news: events(1, { body }), place: command(2) });
  const { client, provider } = await startWith(t, shop);
  const message = /request takes a service defined with call\(\), not place, which is defined with command\(\)/;
  await assert.rejects(client.request(shop.place as never, {} as never), { code: 'OPTION_INVALID', message });
  for (const wrong of [shop.place, 2, undefined] as never[]) {
    for (const method of [client.subscribe, client.table, client.consume])
      refuses(() => Reflect.apply(method, client, [wrong, {}, () => {}]), /takes a service defined with/);
    for (const method of [provider.provide, provider.provideTable])
      refuses(() => Reflect.apply(method, provider, [wrong, () => {}]), /takes a service defined with/);
    for (const method of [provider.publish, provider.publishMany, provider.push])
      await assert.rejects(Reflect.apply(method, provider, [wrong, []]), /takes a service defined with/);
  }
  refuses(() => provider.provideCall(shop.news as never, () => {}), /call\(\) or command\(\)/);
  refuses(() => provider.provideCall(shop.place, undefined as never), /must be a function/);
});
