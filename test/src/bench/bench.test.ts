import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';

const main = fileURLToPath(new URL('../../../bench/main.mjs', import.meta.url));

interface Result {
  machine: { node: string; cores: number };
  versions: Record<string, { server: string }>;
  failures: string[];
  rows: { name: string; medians: Record<string, number>; results: Record<string, object[]> }[];
}

/** Starts the benchmark with its temporary files in a folder that belongs to the test. */
function start(t: TestContext, args: readonly string[], path = process.env.PATH) {
  const folder = mkdtempSync(join(tmpdir(), 'trunkline-test-'));
  const temporary = join(folder, 'tmp');
  mkdirSync(temporary);
  const env = { ...process.env, TMPDIR: temporary, PATH: path };
  const child = spawn(process.execPath, [main, ...args], { env, cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  child.stdout.on('data', (data) => {
    output += data;
  });
  child.stderr.on('data', (data) => {
    output += data;
  });
  const exited = new Promise<number | null>((resolve) => child.once('close', resolve));
  t.after(async () => {
    child.kill('SIGINT');
    await exited;
    rmSync(folder, { recursive: true, force: true });
  });
  return { child, folder, temporary, exited, output: () => output };
}

test('runs a short scenario, writes a complete report and removes its temporary files', async (t) => {
  const args = ['--quick', '--only', 'pair-100', '--peers', 'limit', '--json', 'result.json'];
  const run = start(t, args);
  assert.equal(await run.exited, 0, run.output());
  const result = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  assert.equal(result.machine.node, process.version);
  assert.deepEqual(Object.keys(result.versions), ['trunkline', 'limit']);
  const [row] = result.rows;
  assert.equal(row?.name, 'pair-100');
  for (const system of ['trunkline', 'limit']) {
    // A quick run has one round of three windows.
    assert.equal(row.results[system]?.length, 3);
    assert.ok(row.medians[system]! > 0, `${system} delivered messages`);
  }
  assert.match(run.output(), /× limit/);
  assert.deepEqual(readdirSync(run.temporary), []);
});

test('SIGINT stops the benchmark and all its child processes', async (t) => {
  const run = start(t, ['--only', 'pair-16', '--peers', 'limit']);
  // The benchmark creates its temporary folder when it starts the first server.
  await new Promise<void>((resolve, reject) => {
    const poll = setInterval(() => {
      if (readdirSync(run.temporary).length > 0) finish(resolve);
    }, 5);
    const finish = (then: () => void) => {
      clearInterval(poll);
      then();
    };
    run.child.once('close', () => finish(() => reject(new Error(run.output()))));
  });
  run.child.kill('SIGINT');
  // The output pipes close only after every child process has exited.
  assert.equal(await run.exited, 130, run.output());
  assert.deepEqual(readdirSync(run.temporary), []);
});

test('exits with 1 if an installed peer fails, and still reports the other systems', async (t) => {
  const programs = temporaryFolder(t);
  const server = `#!${process.execPath}\nconsole.log('v2.0.0');\nprocess.exit(process.argv[2] === '--version' ? 0 : 1);\n`;
  writeFileSync(join(programs, 'nats-server'), server, { mode: 0o755 });
  const run = start(t, ['--quick', '--only', 'pair-16k', '--peers', 'nats', '--json', 'result.json'], programs);
  assert.equal(await run.exited, 1, run.output());
  assert.match(run.output(), /^FAILED: pair-16k: NATS: nats did not start/m);
  const result = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  assert.equal(result.failures.length, 1);
  assert.ok(result.rows[0]!.medians.trunkline! > 0);
});

test('skips a peer that is not installed and exits with 0', async (t) => {
  const run = start(t, ['--quick', '--only', 'pair-16k', '--peers', 'redis'], temporaryFolder(t));
  assert.equal(await run.exited, 0, run.output());
  assert.match(run.output(), /^note: Redis pub\/sub is skipped: redis-server is not installed$/m);
});

test('treats a system that delivers no message in any round as failed', async () => {
  const report = new URL('lib/report.mjs', pathToFileURL(main)).href;
  const { systemsWithoutMessages } = (await import(report)) as { systemsWithoutMessages(row: object): string[] };
  const results = {
    stalledOnce: [{ rate: 0 }, { rate: 5 }],
    noThroughput: [{ rate: 0 }, { rate: 0 }],
    noLatency: [undefined, { delivered: 0 }],
    notMeasured: [undefined],
  };
  assert.deepEqual(systemsWithoutMessages({ results }), ['noThroughput', 'noLatency']);
});

test('rejects invalid options with exit code 2', async (t) => {
  for (const [args, text] of [
    [['--rounds', '0'], /--rounds must be a positive integer/],
    [['--peers', 'kafka'], /unknown system kafka/],
    [['--only', 'nothing'], /no scenario matches/],
    [['--fast'], /--fast/],
  ] as const) {
    const run = start(t, args);
    assert.equal(await run.exited, 2);
    assert.match(run.output(), text);
  }
});
