// The field issues with which a dispatcher or provider refuses a command (PROTOCOL.md §43.6).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { command, defineContract } from '@trunkline/contract';
import { decodeIssues, encodeIssues, MAX_ISSUES, TrunklineError } from '@trunkline/proto/internal';
import { z } from 'zod';
import { startWith } from './system.js';

const older = defineContract({ place: command(1, { params: z.any() as never }) });
const items = z.array(z.string().min(2, 'too short'));

for (const [name, schema] of Object.entries({ synchronous: items, asynchronous: items.refine(async () => true) })) {
  test(`a caller with an older contract gets the issues of the dispatcher and of a ${name} schema`, async (t) => {
    const shop = defineContract({ place: command(1, { params: z.object({ items: schema }) }) });
    const { provider, client, done } = await startWith(t, shop);
    provider.provideCall(shop.place, () => assert.fail('has run'));
    const place = (params: unknown) => done(client.command(older.place, { params, execution: 'a' } as never));
    const typeIssues = [{ path: ['items', 0], message: 'must be of type string' }];
    await assert.rejects(place({ items: [1] }), { code: 'PARAMS_INVALID', issues: typeIssues });
    const issues = [0, 2].map((index) => ({ path: ['items', index], message: 'too short' }));
    for (const _ of ['run', 'kept outcome'])
      await assert.rejects(place({ items: ['a', 'bb', 'c'] }), { code: 'PARAMS_INVALID', issues });
  });
}

test("a handler's refusal with issues settles the unknown outcome of an idempotent command", async (t) => {
  const shop = defineContract({ place: command(1, { idempotent: true }) });
  const { provider, client, done } = await startWith(t, shop);
  const issues = [{ path: ['name'], message: 'is taken' }];
  const thrown = [new Error('the database is down'), new TrunklineError('REFUSED', 'the name is taken', { issues })];
  provider.provideCall(shop.place, () => Promise.reject(thrown.shift()));
  const place = () => done(client.command(shop.place, { execution: 'a' }));
  await assert.rejects(place(), { code: 'OUTCOME_UNKNOWN' });
  await assert.rejects(place(), { code: 'REFUSED', issues });
});

test('only well-formed issues that fit are sent and received', () => {
  const issues = Array.from({ length: 500 }, (_, index) => ({ path: ['items', index], message: 'too short' }));
  const text = encodeIssues({ code: 'PARAMS_INVALID', issues: [null, { path: [Symbol()], message: '' }, ...issues] });
  assert.ok(text.length <= MAX_ISSUES && text.length > MAX_ISSUES - 50);
  assert.deepEqual(decodeIssues(text)!.slice(0, 3), issues.slice(0, 3));
  assert.equal(encodeIssues({ code: 'BODY_INVALID', issues }), '');
  for (const malformed of ['[', '{}', '[{"path":1}]']) assert.equal(decodeIssues(malformed), undefined);
});
