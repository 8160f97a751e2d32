import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScript } from '../support/command.js';
import { until } from '../support/wait.js';

/** Timeout in milliseconds, long enough for the example to start six processes on a busy machine. */
const LIMIT = 60_000;

test('the shared queue example survives a SIGKILL of its dispatcher', async (context) => {
  const script = runScript(context, ['examples/queues/share.mjs', '2000']);
  await until(() => script.ended !== undefined, 'the example ends', LIMIT);
  assert.equal(script.ended, 0, script.out + script.err);
  assert.match(
    script.out,
    /killed the dispatcher with SIGKILL.*workers: \d+ \+ \d+ deliveries, 2000 messages of 2000/s,
  );
  assert.match(script.out, /audit: \d+ deliveries, 2000 messages of 2000/s);
});

test('the full disk example shows rejected publishes, stored acknowledgements and recovery', async (context) => {
  const script = runScript(context, ['examples/queues/full-disk.mjs']);
  await until(() => script.ended !== undefined, 'the example ends', LIMIT);
  if (script.ended === 2) {
    assert.match(script.err, /cannot mount a tmpfs/);
    return;
  }
  assert.equal(script.ended, 0, script.out + script.err);
  assert.match(
    script.out,
    /rejected: STORE_FULL.*acknowledgements stored.*resumed automatically.*no confirmed message was lost/s,
  );
});
