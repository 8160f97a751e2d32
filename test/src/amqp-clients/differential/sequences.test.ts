import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startAmqp } from '../../support/amqp-daemon.js';
import { differs, report } from './compare.js';
import { readRecording } from './recording.js';
import { run } from './run.js';

test('answers recorded method sequences as RabbitMQ 3.13 did', async (context) => {
  const port = Number(new URL((await startAmqp(context)).url).port);
  for (const { seed, steps, expected } of readRecording()) {
    const actual = await run(steps, { port, isCurrent: true, expected, patience: 10_000 });
    const comparison = { steps, expected, actual };
    if (differs(comparison)) assert.fail(`seed ${seed} differs after these steps:\n${report(comparison)}`);
  }
});
