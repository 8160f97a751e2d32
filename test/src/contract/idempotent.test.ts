import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, command, defineContract } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import { TrunklineError } from '@trunkline/proto';
import { startWith } from './system.js';

const plain = defineContract({ place: command(1) });
const idempotent = defineContract({ place: command(1, { idempotent: true }) });

test('only a command can be idempotent, and a contract file says so only if it is declared', () => {
  assert.equal(describeContract(idempotent).services.place!.idempotent, true);
  assert.equal('idempotent' in describeContract(plain).services.place!, false);
  // @ts-expect-error
  assert.throws(() => call(1, { idempotent: true }), /has no option "idempotent"/);
  // @ts-expect-error
  assert.throws(() => command(1, { idempotent: 'yes' }), /must be true or false/);
});

for (const [contract, expected] of [
  [idempotent, 2],
  [plain, 1],
] as const) {
  test(`an idempotent handler has ${expected} runs of a repeated key, as the dispatcher's file decides`, async (t) => {
    const { provider, client, done } = await startWith(t, contract);
    let runs = 0;
    provider.provideCall(idempotent.place, () => {
      runs++;
      throw new TrunklineError('OUTCOME_UNKNOWN');
    });
    for (let count = 0; count < 2; count++)
      await assert.rejects(done(client.command(contract.place, { execution: 'a' })), { code: 'OUTCOME_UNKNOWN' });
    assert.equal(runs, expected);
  });
}

test('a handler that is not idempotent refuses a dispatcher that repeats keys', async (t) => {
  const { provider, client, errors, done } = await startWith(t, idempotent);
  provider.provideCall(plain.place, () => assert.fail('has run'));
  const message = /defined as "command", but the dispatcher has "idempotent command"/;
  await assert.rejects(done(client.command(idempotent.place)), { message });
  await assert.rejects(done(client.command(idempotent.place, { execution: 'a', repeat: true })), {
    code: 'OUTCOME_UNKNOWN',
  });
  assert.match(errors[0]!.message, message);
});

test("the configuration cannot make a contract's command idempotent", async (t) => {
  await assert.rejects(startWith(t, plain, [{ name: 'place', idempotent: true }]), /contract decides "idempotent"/);
});
