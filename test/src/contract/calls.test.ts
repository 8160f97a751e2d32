import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, command, defineContract } from '@trunkline/contract';
import * as z from 'zod';
import { startWith } from './system.js';

const outcome = (answer: Promise<{ json(): unknown }>) =>
  answer.then(
    (message) => message.json(),
    (error) => error.code,
  );

test('every JSON value arrives as it was returned, and omitted params are an empty object', async (t) => {
  const shop = defineContract({
    echo: call(1, { params: z.object({ x: z.unknown().optional() }), body: z.unknown() }),
    empty: command(2),
  });
  const { provider, client, done } = await startWith(t, shop);
  provider.provideCall(shop.echo, ({ params }) => params.x);
  provider.provideCall(shop.empty, (() => ({ passwordHash: 'x' })) as () => void);
  for (const x of ['12345', '', 'null', '"', 0, false, null, ['a']])
    assert.deepEqual(await done(outcome(client.request(shop.echo, { params: { x } }))), x);
  assert.equal(await done(outcome(client.request(shop.echo))), undefined);
  assert.equal(await done(outcome(client.command(shop.empty))), undefined);
});

test('equal calls share a run, while each command has its own, with its key', async (t) => {
  const shop = defineContract({ count: call(1, { body: z.int() }), place: command(2, { body: z.string() }) });
  const { provider, client, system, done } = await startWith(t, shop);
  let runs = 0;
  provider.provideCall(shop.count, () => system.sleep(5).then(() => ++runs));
  provider.provideCall(shop.place, ({ execution }) => system.sleep(5).then(() => execution));
  assert.deepEqual(await done(Promise.all([1, 2].map(() => outcome(client.request(shop.count))))), [1, 1]);
  const keys = [{}, {}, { execution: 'mine' }].map((options) => outcome(client.command(shop.place, options)));
  assert.equal(new Set(await done(Promise.all(keys))).size, 3);
  assert.equal(await keys[2], 'mine');
});

test('an invalid answer is logged, and its issues are hidden from the caller', async (t) => {
  const Secret = z.string().refine(() => false, 'secret is wrong');
  const shop = defineContract({
    now: call(1, { body: Secret }),
    later: call(2, { body: Secret }),
    slow: call(3, { body: z.string().refine(async () => true) }),
  });
  const { provider, client, done, errors } = await startWith(t, shop);
  provider.provideCall(shop.now, () => '');
  provider.provideCall(shop.later, async () => '');
  provider.provideCall(shop.slow, () => '');
  for (const service of [shop.now, shop.later]) {
    const error = await done(client.request(service).catch((thrown) => thrown));
    assert.equal(error.code, 'HANDLER_FAILED');
    assert.doesNotMatch(error.message, /secret/);
    assert.match(errors.pop()!.message, new RegExp(`${service.name}: body: secret is wrong`));
  }
  await assert.rejects(done(client.request(shop.slow)), { code: 'BODY_INVALID' });
  assert.match(errors.pop()!.message, /body schema of slow must be synchronous/);
});

test("a caller waits for the whole deadline, and for a command's maxWait too", async (t) => {
  const shop = defineContract({
    report: call(1, { body: z.string(), deadline: '1m' }),
    place: command(2, { body: z.string(), deadline: '1m', maxWait: '1m' }),
  });
  const { provider, client, system } = await startWith(t, shop, [{ name: 'place', concurrency: 1 }]);
  for (const service of [shop.report, shop.place])
    provider.provideCall(service, () => system.sleep(59_000).then(() => 'done'));
  const answers = [
    client.request(shop.report),
    client.request(shop.report, { timeoutMs: 1000, execution: 'impatient' }),
    client.command(shop.place),
    client.command(shop.place),
  ].map(outcome);
  await system.advance(120_000);
  assert.deepEqual(await Promise.all(answers), ['done', 'TIMEOUT', 'done', 'done']);
});

test('a caller without a provider gives up soon after the deadline', async (t) => {
  const shop = defineContract({ quote: call(1, { deadline: '2s' }) });
  const { client, system } = await startWith(t, shop);
  let result: unknown;
  void outcome(client.request(shop.quote)).then((code) => {
    result = code;
  });
  await system.advance(6900);
  assert.equal(result, undefined);
  await system.advance(200);
  assert.equal(result, 'TIMEOUT');
});

for (const method of ['stop', Symbol.asyncDispose] as const) {
  test(`${String(method)} waits for a call until its deadline`, async (t) => {
    const shop = defineContract({ report: call(1, { body: z.string(), deadline: '1m' }) });
    const { provider, client, system } = await startWith(t, shop);
    provider.provideCall(shop.report, () => system.sleep(59_000).then(() => 'done'));
    const answer = outcome(client.request(shop.report));
    await system.advance(10);
    const stopped = provider[method]();
    await system.advance(70_000);
    await stopped;
    assert.deepEqual([await answer, provider.state], ['done', 'closed']);
  });
}
