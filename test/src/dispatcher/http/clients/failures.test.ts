import assert from 'node:assert/strict';
import { test } from 'node:test';
import { failure, Site } from './site.js';

test('each failed HTTP call is counted once, whichever layer refuses it', async (t) => {
  const site = await Site.start(t, [{ code: 1 }, { code: 20, kind: 'queue', storage: 'memory' }]);
  assert.equal(failure(await site.get('/services/missing/value')), '404 UNKNOWN_SERVICE');
  assert.equal(failure(await site.get('/services/1/value?filter=((')), '400 FILTER_INVALID');
  assert.equal(failure(await site.get('/services/1/request')), '405 OPTION_INVALID');
  assert.equal(failure(await site.get('/services/1/value?timeout=10ms')), '504 TIMEOUT');
  assert.equal(failure(await site.post('/queues/20', '{')), '400 BODY_INVALID');
  const counted = site.local.dispatcher.core.failures.all().filter(({ total }) => total > 0);
  assert.deepEqual(Object.fromEntries(counted.map(({ name, total }) => [name, total])), {
    request: 3,
    timeout: 1,
    publish: 1,
  });
});
