import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trunklineInProcess } from '../support/in-process-command.js';
import { ProcessSystem } from '../support/process-system.js';

test('queues and peek tell scheduled jobs from a backlog', async (context) => {
  await using system = await ProcessSystem.start({ services: [{ code: 1, kind: 'queue' }], dataDirectory: 'data' });
  const run = async (args: string[], input = '') => {
    const command = trunklineInProcess(context, [...args, '--dispatcher', system.address], { input });
    assert.equal(await command.exited, 0, command.err);
    return command.out;
  };
  await run(['publish', '1', '--json'], '{"body":"later","delayMs":2592000000}\n');
  await run(['publish', '1'], 'now\n');
  await run(['consume', '1', '--group', 'g', '--count', '1']);
  assert.match(await run(['queues']), / g +0 +0 +0 +0 +no consumers, 1 delayed/);
  assert.match(await run(['peek', '1']), /^1 +\d+s +\(due in 29 d\w*\) +later/);
});
