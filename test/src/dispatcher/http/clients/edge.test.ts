import assert from 'node:assert/strict';
import { test } from 'node:test';
import { relayTo } from '../../../support/memory-relays.js';
import { Site } from './site.js';

test('an edge without keep serves the central value, and shows what it inherits', async (t) => {
  const centre = await Site.start(t, [{ code: 11, keep: 'last' }]);
  let runs = 0;
  centre.provider.provide(11, (run) => void run.respond(++runs));
  const edge = await Site.start(t, [{ code: '10-19', providers: [relayTo(centre.local.address)] }]);
  const read = async () => (await edge.get('/services/11/value')).text;
  assert.deepEqual([await read(), await read()], ['1', '1']);
  const shown = await (await edge.client()).request(0, { params: { show: 'service', code: 11 } });
  assert.equal((shown!.json() as { keep: string }).keep, 'last');
});
