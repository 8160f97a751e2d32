// Routing IDs are arbitrary bytes. If the dispatcher decoded them as text, 300 IDs would collapse to about half as
// many.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { watch } from '../support/watch.js';

const COUNT = 300;

test('300 unnamed subscribers each receive only their own responses', async () => {
  await using system = await ProcessSystem.start({ session: { heartbeat: '5s' }, services: [{ code: '1-2' }] });
  await system.provider({ 1: { final: 'answer' }, 2: { every: 200 } });
  const limits = { heartbeat: 5000 };
  const clients = await Promise.all(Array.from({ length: COUNT }, () => system.client({ name: '', limits })));
  const answers = await Promise.all(clients.map((client, n) => client.request(1, { params: { n } })));
  assert.deepEqual(
    answers.map((answer) => answer.json()),
    Array.from({ length: COUNT }, (_, n) => ({ final: 'answer', params: { n } })),
  );
  const seen = clients.map((client, n) => watch(client.subscribe(2, { params: n })));
  await until(() => seen.every(({ count }) => count >= 2), 'every subscriber has received messages');
  const params = seen.map(({ last }) => (last as { params: number }).params);
  assert.deepEqual(
    params,
    Array.from({ length: COUNT }, (_, n) => n),
  );
  for (const { accepted, disorder, holes } of seen) assert.deepEqual([accepted, disorder, holes], [1, 0, 0]);
  assert.equal((await system.sessions()).length, COUNT + 1);
  await Promise.all(clients.map((client) => client.close()));
  await system.empty();
});
