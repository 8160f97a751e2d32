import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trunkline } from '../support/command.js';
import { startStalledWorkers } from '../support/stalled-workers.js';

test('queues says why a consumer is idle, and top counts prefetched jobs as backlog', async (t) => {
  const { address } = await startStalledWorkers(t);
  const queues = trunkline(t, ['queues', '--dispatcher', address]);
  const top = trunkline(t, ['top', 'queues', '--once', '--dispatcher', address]);
  await Promise.all([queues.exited, top.exited]);
  assert.match(queues.out, /hung .* 1 idle consumer: still running a job that timed out/);
  assert.doesNotMatch(queues.out, /slow .* idle/);
  assert.match(queues.out, /backlog +unacknowledged.* slow +1 +6 +7 /s);
  assert.match(top.out, /slow\(6\)/);
});
