import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../support/wait.js';
import { failure, Site } from './site.js';

test('a stream sends heartbeat events on request, first of all and also without a provider', async (t) => {
  const site = await Site.start(t, [{ code: 1 }, { code: 20 }]);
  const began = Date.now();
  const [plain, events, lines] = await Promise.all([
    site.open('/services/1/stream'),
    site.open('/services/1/stream?heartbeat=1s'),
    site.open('/services/20/stream?heartbeat=1s', {}),
  ]);
  await until(() => events.named('heartbeat').length > 1 && lines.lines.length > 0, 'heartbeats arrive');
  const [first, second] = events.named('heartbeat').map(({ time }) => time as number);
  assert.ok(began <= first! && first! < second! && second! <= Date.now());
  assert.deepEqual([events.events[0]!.name, lines.lines[0]!.event], ['heartbeat', 'heartbeat']);
  assert.deepEqual([plain.named('heartbeat'), plain.lastId], [[], events.lastId]);
  for (const interval of ['true', '5', '999ms', '31s']) {
    assert.equal(failure(await site.get(`/services/1/stream?heartbeat=${interval}`)), '400 OPTION_INVALID');
  }
});
