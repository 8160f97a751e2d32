import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { temporaryFolder } from '../support/cli-daemon.js';
import { runScript } from '../support/command.js';
import { registryEnvironment } from '../support/registry.js';
import { compareWithItself, main, type Result, start } from './harness.js';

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
    assert.ok(row.cpuUs[system]! > 0, `${system} used CPU time`);
  }
  assert.match(run.output(), /× limit/);
  assert.match(run.output(), /deliveries\/s: trunkline .+ \([\d.]+ µs CPU\) · limit/);
  assert.deepEqual(readdirSync(run.temporary), []);
});

test('measures calls over the SDK, and compares two checkouts in turns', async (t) => {
  assert.deepEqual(await compareWithItself(t, 'request'), ['request-1 trunkline,base', 'request-64 trunkline,base']);
});

test('marks the peers that are ahead, and no baseline', async () => {
  const { evaluate, rowText, summary } = await import(new URL('lib/report.mjs', pathToFileURL(main)).href);
  const results = { trunkline: [{ ms: 10 }], fast: [{ ms: 5 }], level: [{ ms: 9.9 }], limit: [{ ms: 1 }] };
  const given = { title: 'row', unit: 'ms', value: 'ms', better: 'less', results };
  const row = { ...given, ...evaluate(given, (name: string) => name !== 'limit') };
  assert.match(rowText(row), /2× fast \(ahead\) +1\.01× level +10× limit\n/);
  assert.equal(summary([row]), 'A peer is ahead:\n  row: 2× fast (less is better)');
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
  const variables = { ...registryEnvironment(), NATS_SERVER_CURRENT: join(programs, 'nats-server') };
  const run = start(t, ['--quick', '--only', 'pair-16k', '--peers', 'nats', '--json', 'result.json'], variables);
  assert.equal(await run.exited, 1, run.output());
  assert.match(run.output(), /^FAILED: pair-16k: NATS: nats did not start/m);
  assert.match(run.output(), /^note: NATS 2\.0\.0 is outdated; .*NATS_SERVER_CURRENT/m);
  const result = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  assert.equal(result.failures.length, 1);
  assert.ok(result.rows[0]!.medians.trunkline! > 0);
});

test('skips a peer that is not installed, says how to install it, and exits with 0', async (t) => {
  const empty = temporaryFolder(t);
  // The NATS server is present, so that the C client lacks only its compiler.
  const nats = join(temporaryFolder(t), 'nats-server');
  writeFileSync(nats, `#!${process.execPath}\nconsole.log('v2.15.0');\n`, { mode: 0o755 });
  const variables = { PATH: empty, NATS_SERVER_CURRENT: nats, RABBITMQ_SERVER_CURRENT: join(empty, 'missing') };
  const run = start(t, ['--quick', '--only', 'pair-16k', '--peers', 'redis,nats-c,rabbitmq'], variables);
  assert.equal(await run.exited, 0, run.output());
  for (const note of [
    /^note: Redis pub\/sub is skipped: redis-server is not installed; run "apt-get install redis-server"$/m,
    /^note: NATS, C client is skipped: cc is not installed; run "apt-get install .*libnats-dev"$/m,
    /^note: RabbitMQ is skipped: RABBITMQ_SERVER_CURRENT is .*missing, which is not an executable file; .*conda-forge/m,
  ]) {
    assert.match(run.output(), note);
  }
});

test('uses the RabbitMQ installation that RABBITMQ_SERVER_CURRENT names, with its own Erlang', (t) => {
  // The folder layout of the conda-forge package.
  const root = temporaryFolder(t);
  for (const folder of ['bin', 'lib/sbin', 'lib/plugins/rabbit-4.2.5'])
    mkdirSync(join(root, folder), { recursive: true });
  for (const file of ['bin/epmd', 'lib/sbin/wrapper']) writeFileSync(join(root, file), '', { mode: 0o755 });
  const program = join(root, 'bin/rabbitmq-server');
  symlinkSync('../lib/sbin/wrapper', program);
  const finder = JSON.stringify(new URL('lib/peer-programs.mjs', pathToFileURL(main)).href);
  const script = `import(${finder}).then(({ findRabbitmq }) => console.log(JSON.stringify(findRabbitmq())))`;
  const env = { ...process.env, RABBITMQ_SERVER_CURRENT: program };
  const found: unknown = JSON.parse(execFileSync(process.execPath, ['-e', script], { env, encoding: 'utf8' }));
  assert.deepEqual(found, { program, version: '4.2.5', erlang: join(root, 'bin') });
});

test('measures new processes: cold throughput, startup time and idle memory', async (t) => {
  const only = 'cold-pair-100,start-';
  const run = start(t, ['--quick', '--only', only, '--peers', 'none', '--json', 'result.json']);
  assert.equal(await run.exited, 0, run.output());
  const { rows } = JSON.parse(readFileSync(join(run.folder, 'result.json'), 'utf8')) as Result;
  const measured = rows.map(({ name, medians }) => [
    name,
    Object.keys(medians).filter((key) => Number.isFinite(medians[key])),
  ]);
  assert.deepEqual(Object.fromEntries(measured), {
    'cold-pair-100': ['trunkline'],
    'start-listen': ['trunkline', 'node'],
    'start-memory': ['trunkline', 'node'],
    'start-cli-version': ['trunkline'],
    'start-cli-status': ['trunkline'],
  });
});

test('the byte relay delivers intact messages to every receiver when writes are split and delayed', async (t) => {
  const script = `
    import { runCleanly } from './bench/lib/processes.mjs';
    import limit from './bench/systems/limit.mjs';
    const [SIZE, COUNT] = [10_001, 2000];
    await runCleanly(async () => {
      const client = await limit.connect((await limit.start()).url);
      const ends = [];
      for (let receivers = 0; receivers < 2; receivers++) {
        let next = 0;
        let end;
        ends.push(new Promise((resolve) => { end = resolve; }));
        await client.receive(1, (bytes, at) => {
          if (!bytes.subarray(at, at + SIZE).equals(Buffer.alloc(SIZE, next++))) throw new Error('corrupt: ' + next);
          if (next === COUNT) end(next);
        });
      }
      const sender = await client.open(1);
      // The receivers share this thread, so they read nothing meanwhile and the relay's writes block.
      for (let index = 0; index < COUNT; index++) sender.send(Buffer.alloc(SIZE, index));
      sender.flush();
      console.log((await Promise.all(ends)).join(' '));
      process.exit();
    });`;
  const file = join(temporaryFolder(t), 'relay.mjs');
  writeFileSync(file, script.replaceAll('./bench/', new URL('.', pathToFileURL(main)).href));
  const run = runScript(t, [file], { limit: 120_000 });
  assert.equal(await run.exited, 0, run.err);
  assert.deepEqual(run.lines, ['2000 2000']);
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
    [['--against', 'absent'], /is not a built checkout/],
    [['--fast'], /--fast/],
  ] as const) {
    const run = start(t, args);
    assert.equal(await run.exited, 2);
    assert.match(run.output(), text);
  }
});
