// The repeat of a key whose outcome is unknown, in a cluster (PROTOCOL.md §43.5).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CLAIM_LIFETIME } from '../../../../dispatcher/dist/cluster/commands/own-claims.js';
import { texts } from './shop.js';
import { KEY, Shops } from './shops.js';

const REPEAT = { ...KEY, repeat: true };
const UNKNOWN = 'OUTCOME_UNKNOWN';

for (const options of [{}, { idempotent: true }]) {
  test(`a repeat joins the run at another node and gets its outcome, with ${JSON.stringify(options)}`, async () => {
    const shops = await Shops.open({ maxWait: '1s', ...options });
    shops.duration = 3000;
    assert.equal((await shops.order('a', { ...KEY, timeoutMs: 500 })).text, UNKNOWN);
    assert.deepEqual(texts(await shops.order('b', REPEAT), await shops.order('c', REPEAT)), ['order 1', 'order 1']);
    assert.equal(shops.started.length, 1);
  });
}

test('a repeat starts no run and claims no key: without a claim or a store, after a crash, or later', async () => {
  const shops = await Shops.open();
  assert.equal((await shops.order('b', REPEAT)).text, UNKNOWN);
  assert.deepEqual(shops.log.claims.claims, []);
  shops.duration = 10_000;
  shops.send('a');
  await shops.wait(500);
  shops.crash('a');
  assert.equal((await shops.order('b', REPEAT)).text, UNKNOWN);
  await shops.wait(CLAIM_LIFETIME + 1000);
  assert.equal((await shops.order('c', REPEAT)).text, UNKNOWN);
  shops.log.cut('b');
  assert.equal((await shops.order('b', REPEAT)).text, UNKNOWN);
  assert.equal(shops.started.length, 1);
});

test('after a crash, simultaneous repeats of an idempotent command share one further run', async () => {
  const shops = await Shops.open({ idempotent: true });
  shops.duration = 10_000;
  shops.send('a');
  await shops.wait(500);
  shops.crash('a');
  await shops.wait(15_000);
  shops.duration = 100;
  const results = [shops.send('b', REPEAT), shops.send('c')];
  await shops.wait(10_000);
  assert.deepEqual(texts(...results), ['order 2', 'order 2']);
  assert.equal(shops.started.length, 2);
});

for (const node of ['a', 'b']) {
  test(`after a missed deadline at a, a rerun at ${node} replaces the outcome at every node`, async () => {
    const shops = await Shops.open({ idempotent: true, deadline: '1s' });
    shops.duration = 60_000;
    assert.equal((await shops.order('a')).text, UNKNOWN);
    shops.duration = 100;
    for (const each of [node, 'a', 'b', 'c']) assert.equal((await shops.order(each, REPEAT)).text, 'order 2');
    shops.nodes.get(node)!.dispatcher.core.memory.cache.evict(Infinity);
    assert.equal((await shops.order('c')).text, 'order 3');
  });
}
