import assert from 'node:assert/strict';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect, PermanentError } from '@trunkline/subscriber';
import { Output } from '../../../cli/dist/output.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

async function start(context: TestContext) {
  const daemon = await InProcessDaemon.start(context, [
    { code: 1, kind: 'queue', storage: 'memory', deadLetter: 2 },
    { code: 2, kind: 'queue', storage: 'memory' },
  ]);
  const run = async (line: string, input = '', exit = 0) => {
    const command = trunklineInProcess(context, [...line.split(' '), '--dispatcher', daemon.address], { input });
    assert.equal(await command.exited, exit, command.err);
    return command;
  };
  return { daemon, run };
}

test('publish counts duplicates separately, and a repeated import succeeds', async (context) => {
  const { run } = await start(context);
  assert.match((await run('publish 1 --id x', 'a\nb\n')).err, /2 of 2 messages published\n/);
  assert.match((await run('publish 1 --id x', 'a\nb\nc\n')).err, /1 of 3 messages published, 2 skipped as duplicates/);
  const twice = await run('publish 1 --json', '{"id":"y"}\n{"id":"y"}\n');
  assert.match(twice.err, /1 of 2 messages published, 1 skipped as a duplicate/);
});

test('publish fails for a dead letter whose queue remembers its ID from the failed message', async (context) => {
  const { daemon, run } = await start(context);
  const client = await connect(daemon.address);
  context.after(() => client.close());
  const consumer = client.consume(1, { group: 'g' }, (job) => {
    if (job.text() === 'typo') throw new PermanentError('unknown address');
  });
  consumer.on('error', () => {});
  await run('publish 1 --id m1', 'typo\n');
  await until(async () => (await run('peek 2 --json')).out !== '', 'the job has failed');
  const corrected = (await run('peek 2 --json')).out.replace('typo', 'ada');
  assert.match((await run('publish 1 --json', corrected, 3)).err, /0 of 1 .*\n.*line 1 was not stored.*new "id"/);
  const renamed = corrected.replace('"m1"', '"m2"');
  assert.match((await run('publish 1 --json', renamed)).err, /1 of 1 messages published/);
  assert.match((await run('publish 1 --json', renamed)).err, /0 of 1 messages published, 1 skipped/);
});

test('a copy is due and expires at the same time as its original', async (context) => {
  const { run } = await start(context);
  const hour = 3_600_000;
  const times = { delayMs: 2 * hour, ttlMs: 3 * hour };
  const lines = [
    { ...times, publishedAt: Date.now() - hour, ageMs: 5 },
    { ...times, ageMs: hour },
    { ...times, ageMs: 2 * hour },
    times,
  ];
  await run('publish 2 --json', lines.map((line) => JSON.stringify(line)).join('\n'));
  const copies = (await run('peek 2 --json')).objects;
  assert.deepEqual(
    copies.map(({ delayMs = 0, ttlMs }) => [delayMs, ttlMs].map((time) => Math.round(Number(time) / hour)).join()),
    ['1,2', '1,2', '0,1', '2,3'],
  );
});

test('a note keeps its place among the buffered lines of an output', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'trunkline-output-'));
  const path = join(directory, 'log');
  const fd = openSync(path, 'w');
  context.after(() => {
    closeSync(fd);
    rmSync(directory, { recursive: true });
  });
  const output = new Output(fd, assert.ifError);
  for (const part of '-1-23--45-') {
    if (part === '-') output.inTurn(() => writeSync(fd, part));
    else output.write(part);
  }
  await output.written();
  assert.equal(readFileSync(path, 'utf8'), '-1-23--45-');
});
