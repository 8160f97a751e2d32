import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SubscriptionEntry } from '../../../../subscriber-sdk/dist/subscriptions/subscription-entry.js';
import { patch } from '../patch.js';
import { assertTablesAgree, simulateTables } from './live-tables.js';

test('live tables agree with the model of streams in 15 seeds', async () => {
  const totals = await assertTablesAgree(15);
  for (const rule of ['live tables compared', 'tables that became stale']) assert.ok(totals.get(rule)! >= 20, rule);
});

test('the model detects a live table that ignores gaps', async (t) => {
  t.after(patch(SubscriptionEntry, 'gap', (self, original, args) => (self.isTable ? undefined : original(...args))));
  await assert.rejects(assertTablesAgree(100), /and the source has|lastPerKey/);
});

for (const [seed, what] of [
  [39, 'the model allows an old value without `removals` after a relay role has hidden its key'],
  [112, 'a relay does not keep the keys of its former role when several providers serve the stream'],
  [713, 'a throttled subscription does not starve an identical one'],
  [4644, 'a relay that has evicted keys reports responses that it missed during a failover'],
] as const) {
  test(`${what} (seed ${seed})`, async () => {
    assert.equal((await simulateTables(seed)).failure, undefined);
  });
}
