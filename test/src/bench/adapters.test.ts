import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScript } from '../support/command.js';
import { adapters, testAdapter } from './adapters.js';

test('every benchmark adapter has a smoke test', async (t) => {
  const list = runScript(t, ['bench/smoke.mjs', '--list']);
  assert.equal(await list.exited, 0, list.err);
  assert.deepEqual(list.lines, Object.keys(adapters));
});

// adapters.long.ts tests the others.
for (const adapter of ['live trunkline', 'live nats', 'queues trunkline', 'amqp trunkline', 'bad-day trunkline']) {
  testAdapter(adapter);
}
