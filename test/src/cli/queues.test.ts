import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startDaemon } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const services = [
  // Retain messages, because one group may start after another has acknowledged them all.
  { code: 4001, name: 'orders', kind: 'queue', retain: '1h' },
  { code: 4002, kind: 'queue', storage: 'memory', maxMessages: 2 },
];

const linesOf = (...lines: readonly string[]) => ({ input: lines.map((line) => `${line}\n`).join('') });
const numbers = (count: number) => Array.from({ length: count }, (_, index) => String(index + 1));

test('queue commands publish, consume in groups, inspect and manage messages', async (context) => {
  const daemon = await InProcessDaemon.start(context, services, { dataDirectory: 'data' });
  const where = ['--dispatcher', daemon.address];
  const run = async (...args: string[]) => {
    const command = trunklineInProcess(context, [...args, ...where]);
    const exit = await command.exited;
    return { exit, out: command.out, err: command.err, objects: command.objects };
  };
  const publish = trunkline(context, ['publish', '4001', ...where], linesOf(...numbers(1000)));
  assert.equal(await publish.exited, 0, publish.err);
  assert.match(publish.err, /1000 of 1000 messages published/);

  const other = trunkline(context, ['consume', '4001', '--group', 'h', '--count', '1000', ...where]);
  const group = ['consume', '4001', '--group', 'g', '--json', '--idle', '1s', '--window', '20', ...where];
  const consumers = [trunkline(context, group), trunkline(context, group)];
  for (const each of [...consumers, other]) assert.equal(await each.exited, 0, each.err);
  assert.equal(other.lines.length, 1000);
  const bodies = consumers.flatMap(({ objects }) => objects.map(({ body }) => Number(body)));
  assert.deepEqual(
    bodies.sort((one, two) => one - two),
    Array.from({ length: 1000 }, (_, index) => index + 1),
  );

  const listed = await run('queues');
  assert.match(
    listed.out,
    /4001 +orders +disk +1,000 +[\d.]+ KiB of 256 MiB[\s\S]*\norders +g +0 +0 +0 +1000 +no consumers/,
  );

  const input = linesOf('{"body": {"n": 1}, "tag": "t", "attrs": {"a": 1.5}}', '{"body": "text", "key": "own"}', '{}');
  const json = trunklineInProcess(context, ['publish', '4001', '--json', '--key', 'all', ...where], input);
  assert.equal(await json.exited, 0, json.err);
  const peeked = await run('peek', '4001', '--json', '--limit', '2', '--after', '1000');
  assert.deepEqual(
    peeked.objects.map(({ sequence, key, body, text }) => [sequence, key, body ?? text]),
    [
      [1001, 'all', { n: 1 }],
      [1002, 'own', 'text'],
    ],
  );
  assert.equal((await run('remove', '4001', '1002')).out, 'removed\n');
  assert.equal((await run('remove', '4001', '1002')).exit, 1);
  assert.match((await run('redeliver', '4001', '--group', 'g')).out, /0 messages/);
  assert.equal((await run('pause', '4001', '--group', 'g')).out, 'paused\n');
  assert.equal((await run('pause', '4001', '--group', 'g')).out, 'already paused\n');
  assert.match((await run('queues')).out, /^orders +g .* paused$/m);
  assert.equal((await run('resume', '4001', '--group', 'g')).out, 'resumed\n');
  assert.equal((await run('purge', '4001')).out, '1002 messages dropped\n');
  assert.equal((await run('delete', '4001', '--group', 'g')).exit, 0);
});

test('queue commands exit with the documented codes, and queues can be declared and deleted', async (context) => {
  const daemon = await InProcessDaemon.start(context, services, { dataDirectory: 'data' });
  const where = ['--dispatcher', daemon.address];
  const exit = (...args: string[]) => trunklineInProcess(context, [...args, ...where]).exited;
  const full = trunklineInProcess(context, ['publish', '4002', ...where], linesOf('a', 'b', 'c', 'd'));
  assert.equal(await full.exited, 3);
  assert.match(full.err, /QUEUE_FULL/);
  const broken = trunklineInProcess(context, ['publish', '4002', '--json', ...where], linesOf('{"body": '));
  assert.equal(await broken.exited, 2);
  assert.equal(await exit('consume', '4999'), 3);
  assert.equal(await exit('consume', '4001', '--start', 'now'), 2);
  assert.equal(await exit('redeliver', '4001'), 2);
  assert.equal(await exit('declare', '77', '--options', '{"maxAge": "1h"}'), 0);
  assert.equal(await exit('declare', '77', '--options', '{"maxAge": 5}'), 3);
  assert.equal(await exit('delete', '77'), 0);
  assert.equal(await exit('delete', '77'), 1);
  assert.equal(await exit('delete', '4001'), 3);
});

test('every message is consumed although the dispatcher is killed with SIGKILL partway through', async (context) => {
  const daemon = await startDaemon(context, { services, dataDirectory: 'data' });
  const where = ['--dispatcher', daemon.address];
  const group = ['consume', '4001', '--group', 'g', '--json', '--window', '50', ...where];
  const consumers = [trunkline(context, group), trunkline(context, group)];
  const args = ['publish', '4001', '--in-flight', '100', ...where];
  const publish = trunkline(context, args, linesOf(...numbers(5000)));
  const seen = () => consumers.reduce((sum, { objects }) => sum + objects.length, 0);
  await consumers[0]!.until(() => seen() > 300, 'some messages are consumed');
  await daemon.kill();
  await daemon.start();
  assert.equal(await publish.exited, 0, publish.err);
  const bodies = () => new Set(consumers.flatMap(({ objects }) => objects.map(({ body }) => Number(body))));
  await consumers[0]!.until(() => bodies().size === 5000, 'all messages are consumed');
  const firsts = consumers.flatMap(({ objects }) => objects).filter(({ redelivered }) => !redelivered);
  assert.equal(
    new Set(firsts.map(({ body }) => body)).size,
    firsts.length,
    'a duplicate was not marked as redelivered',
  );
  for (const each of consumers) assert.equal(await each.kill('SIGTERM'), 0, each.err);
});
