// A burst of requests must not cause timeouts at a slow provider (rule 4).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { flows, ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const STORM = 20_000;
const WINDOW = 64;

test('paces a burst of 20,000 requests to a slow provider while live traffic continues', async () => {
  await using system = await ProcessSystem.start({
    session: { heartbeat: '10s' },
    services: [{ code: 1, requestWindow: WINDOW, resendAfter: '10s' }, { code: 2 }],
  });
  // Use a long heartbeat, because 20,000 subscribe calls can block a busy machine for seconds.
  const limits = { heartbeat: 10_000 };
  const slow = await system.provider({ 1: { workMs: 0.05 } }, { limits });
  await system.provider({ 2: { every: 5 } }, { limits });
  const live = watch((await system.client({ limits })).subscribe(2));
  await flows(live);
  const client = await system.client({ limits });
  const requests = Array.from({ length: STORM }, (_, n) => client.subscribe(1, { params: { n } }));
  const before = live.count;
  let accepted = 0;
  await Promise.all(requests.map((each) => each.accepted().then(() => accepted++)));
  assert.equal(accepted, STORM);
  assert.ok(live.count > before + 10, `${live.count - before} live messages arrived during the burst`);
  assert.deepEqual([live.holes, live.disorder, live.statuses], [0, 0, ['live: ']]);
  const { mostUnanswered, startedCount, active } = await slow.counts();
  assert.deepEqual([startedCount, active], [STORM, STORM]);
  assert.ok(mostUnanswered <= WINDOW, `${mostUnanswered} requests were pending at once`);
  const { counters } = await system.status();
  assert.deepEqual([counters.resends, counters.refusals], [0, 0]);
  await client.close();
  await until(async () => (await slow.counts()).active === 0, 'all upstream subscriptions have ended');
  await until(async () => (await system.status()).streams === 1, 'only the live stream is left');
});
