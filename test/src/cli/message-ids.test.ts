import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trunklineInProcess } from '../support/in-process-command.js';
import { ProcessSystem } from '../support/process-system.js';

test('publishing again with the same IDs after kill -9 stores nothing twice, and messages show their publish time', async (context) => {
  await using system = await ProcessSystem.start({ services: [{ code: 1, kind: 'queue' }], dataDirectory: 'data' });
  const run = async (args: string[], input = '') => {
    const command = trunklineInProcess(context, [...args, '--dispatcher', system.address], { input });
    assert.equal(await command.exited, 0, command.err);
    return command;
  };
  await run(['publish', '1', '--id', 'import'], 'a\nb\n');
  const peeked = (await run(['peek', '1', '--json'])).objects;
  await system.restartDispatcher();
  await run(['publish', '1', '--id', 'import'], 'a\nb\nc\n');
  const consumed = await run(['consume', '1', '--group', 'g', '--json', '--count', '3']);
  assert.deepEqual(
    consumed.objects.map(({ id, body }) => `${id} ${body}`),
    ['import a', 'import:2 b', 'import:3 c'],
  );
  assert.equal(typeof peeked[0]!.publishedAt, 'number');
  assert.equal(consumed.objects[0]!.publishedAt, peeked[0]!.publishedAt);
  await run(['publish', '1', '--json'], consumed.out);
  assert.equal((await run(['peek', '1'])).out, '');
});
