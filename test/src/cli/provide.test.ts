import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect, command as sendCommand } from '@trunkline/subscriber';
import { type DaemonProcess, startDaemon } from '../support/cli-daemon.js';
import { type CommandOutput, isAlive, type RunningCommand, trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { quiet } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const configuration = {
  services: [{ code: '3000-3099', name: 'commands', probeAfter: '200ms', resendAfter: '200ms' }],
};

const node = process.execPath;

async function provide(
  context: TestContext,
  daemon: DaemonProcess,
  code: string,
  command: readonly string[],
  options: readonly string[] = [],
): Promise<RunningCommand> {
  const running = trunkline(context, ['provide', code, '--connect', daemon.address, ...options, '--', ...command]);
  await running.until(() => running.out.includes('-- providing'), 'the provider is ready');
  return running;
}

const subscribe = (context: TestContext, { address }: DaemonProcess, code: number, ...more: string[]): RunningCommand =>
  trunkline(context, ['sub', String(code), '--json', '--dispatcher', address, ...more]);

/** Subscribes to a stream that ends by itself. */
const readAll = (context: TestContext, { address }: DaemonProcess, code: number, ...more: string[]) =>
  trunklineInProcess(context, ['sub', String(code), '--json', '--dispatcher', address, ...more]);

const bodies = ({ objects }: CommandOutput): unknown[] =>
  objects.filter((each) => each.event === undefined).map(({ body }) => body);

/** Returns a script that prints its process ID and then counts forever. Each start is recorded in a file. */
function counter(folder: string): { script: string[]; starts: () => string[] } {
  const file = join(folder, 'starts');
  writeFileSync(file, '');
  const source = `require('fs').appendFileSync(${JSON.stringify(file)}, process.pid + '\\n');
    console.log('pid ' + process.pid); let n = 0; setInterval(() => console.log(JSON.stringify({ n: n++ })), 20);`;
  return {
    script: [node, '-e', source],
    starts: () => readFileSync(file, 'utf8').trimEnd().split('\n').filter(Boolean),
  };
}

test('three subscribers share one command, which stops when the last one leaves', async (context) => {
  const daemon = await startDaemon(context, configuration);
  const { script, starts } = counter(daemon.folder);
  const provider = await provide(context, daemon, '3001', script);
  const subs = [1, 2, 3].map(() => subscribe(context, daemon, 3001));
  for (const sub of subs) await sub.until(() => bodies(sub).length > 3, 'responses arrive');
  assert.equal(starts().length, 1);
  const pid = Number(starts()[0]);
  await subs[0]!.kill('SIGINT');
  await subs[1]!.kill('SIGKILL');
  const before = bodies(subs[2]!).length;
  await subs[2]!.until(() => bodies(subs[2]!).length > before + 3, 'the last subscriber still receives responses');
  assert.ok(isAlive(pid));
  await subs[2]!.kill('SIGTERM');
  await until(() => !isAlive(pid), 'the command has ended');
  assert.equal(starts().length, 1);
  assert.equal(await provider.kill('SIGTERM'), 0);
});

test('provide maps params to arguments, output lines to responses and the exit code to the END', async (context) => {
  const daemon = await startDaemon(context, configuration);
  const script = `
    console.log('{"key":"k","tag":"t","n":9007199254740993,"nested":{"a":1},"ok":true,"none":null}');
    console.log('[1,2]');
    console.log('{"broken":');
    console.log(JSON.stringify(process.argv.slice(1)));
    console.log(process.env.TRUNKLINE_PARAMS + ' ' + process.env.TRUNKLINE_CODE);
    process.stdout.write('no line feed', () => process.exit(7));`;
  await provide(context, daemon, '3000-3010', [node, '-e', script, '--', '{a}', '{{a}}', '{n}']);
  const params = '{"n":18446744073709551615,"a":"--x $(id); y"}';
  const sub = subscribe(context, daemon, 3002, '--params', params);
  assert.equal(await sub.exited, 7, sub.err);
  assert.match(sub.out, /"n":9007199254740993,"nested":\{"a":1\},"ok":true,"none":null\}\}\n/);
  const [first, ...rest] = sub.objects.filter(({ event }) => event === undefined);
  assert.deepEqual([first!.key, first!.tag], ['k', 't']);
  assert.deepEqual(Object.keys(first!.attrs as object).sort(), ['key', 'n', 'ok', 'tag']);
  assert.deepEqual(
    rest.map(({ body }) => body),
    [
      '[1,2]',
      '{"broken":',
      '["--x $(id); y","{a}","18446744073709551615"]',
      '{"a":"--x $(id); y","n":18446744073709551615} 3002',
      'no line feed',
    ],
  );
  const { event, code, exit } = sub.objects.at(-1)!;
  assert.deepEqual([event, code, exit], ['end', 'EXITED', 7]);
});

test('provide reports a missing param, a missing command and an oversized line', async (context) => {
  const daemon = await startDaemon(context, {
    ...configuration,
    defaults: { limits: { maxParams: '1KiB' } },
    session: { maxMessage: '64KiB' },
  });
  const echo = join(daemon.folder, 'echo.mjs');
  writeFileSync(echo, 'console.log(process.argv[2]);');
  await provide(context, daemon, '3001', [node, echo, '{name}']);
  await provide(context, daemon, '3002', [join(daemon.folder, 'nothing-here')]);
  const long = await provide(context, daemon, '3003', [
    node,
    '-e',
    'console.log("x"); console.log("y".repeat(100000))',
  ]);
  const [missing, absent, tooLong] = [3001, 3002, 3003].map((code) => readAll(context, daemon, code));
  assert.equal(await missing!.exited, 3);
  assert.match(missing!.err, /REFUSED: the command requires the param "name"/);
  assert.equal(await absent!.exited, 3);
  assert.match(absent!.err, /REFUSED: cannot start .*nothing-here: command not found/);
  assert.equal(await tooLong!.exited, 1);
  assert.match(tooLong!.err, /MESSAGE_TOO_LARGE/);
  assert.deepEqual(bodies(tooLong!), ['x']);
  assert.equal(long.ended, undefined, 'the provider keeps running');
  const right = readAll(context, daemon, 3001, '--params', '{"name":-1.5}');
  const option = readAll(context, daemon, 3001, '--params', '{"name":"--help"}');
  assert.equal(await right.exited, 0);
  assert.deepEqual(bodies(right), ['-1.5']);
  assert.equal(await option.exited, 3);
  assert.match(option.err, /REFUSED: the param for \{name\} must not start with "-"/);
});

test(
  'a command that ignores SIGTERM is killed together with its child processes',
  requires('sh', 'coreutils'),
  async (context) => {
    const daemon = await startDaemon(context, configuration);
    const script = 'trap "" TERM; sleep 1000 & echo $!; echo $$; while :; do sleep 0.1; done';
    await provide(context, daemon, '3001', ['sh', '-c', script], ['--timeout-kill', '100ms']);
    const sub = subscribe(context, daemon, 3001);
    await sub.until(() => bodies(sub).length === 2, 'the command prints its process IDs');
    const pids = bodies(sub).map(Number);
    assert.ok(pids.every(isAlive));
    await sub.kill('SIGTERM');
    await until(() => !pids.some(isAlive), 'the processes have exited');
  },
);

test('killing provide with SIGKILL stops its commands, and a new provider resumes all subscribers', async (context) => {
  const daemon = await startDaemon(context, configuration);
  const { script, starts } = counter(daemon.folder);
  const first = await provide(context, daemon, '3001', script);
  const subs = [subscribe(context, daemon, 3001), subscribe(context, daemon, 3001, '--params', '{"other":1}')];
  for (const sub of subs) await sub.until(() => bodies(sub).length > 2, 'responses arrive');
  const old = starts().map(Number);
  await first.kill('SIGKILL');
  await until(() => !old.some(isAlive), 'the commands have ended');
  const states = (sub: RunningCommand) =>
    sub.objects.filter(({ event }) => event === 'status').map(({ state }) => state);
  for (const sub of subs) await sub.until(() => states(sub).at(-1) === 'stale', 'the stream is stale');
  await provide(context, daemon, '3001', script);
  for (const sub of subs) {
    const before = bodies(sub).length;
    await sub.until(() => bodies(sub).length > before + 2, 'responses arrive again');
    assert.deepEqual(states(sub), ['live', 'stale', 'live']);
    assert.equal(await sub.kill(), 0);
  }
  assert.equal(starts().length, 4);
});

test('a slow dispatcher applies backpressure to the command without dropping lines', async (context) => {
  const daemon = await startDaemon(context, {
    services: [{ code: 3001, overflow: ['block'] }],
    session: { receiveWindow: '64KiB', outbox: '64KiB' },
  });
  const count = 20_000;
  const script = `const line = (n) => n < ${count} && process.stdout.write(n + ' ' + 'x'.repeat(200) + '\\n', () => line(n + 1)); line(0)`;
  await provide(context, daemon, '3001', [node, '-e', script]);
  const sub = subscribe(context, daemon, 3001, '--overflow', 'block');
  sub.child.stdout!.pause();
  await sub.until(() => sub.child.stdout!.readableLength > 0, 'output is buffered');
  sub.child.stdout!.resume();
  assert.equal(await sub.exited, 0, sub.err);
  const numbers = bodies(sub).map((body) => Number.parseInt(String(body), 10));
  assert.equal(numbers.length, count);
  assert.ok(numbers.every((number, index) => number === index));
});

test('provide --bind names the flag that an address for other machines needs', async (context) => {
  const command = trunkline(context, ['provide', '3001', '--bind', 'tcp://*:0', '--', 'echo'], {
    env: { TRUNKLINE_TOKEN: '' },
  });
  assert.equal(await command.exited, 2);
  assert.match(command.err, /anyone on the network .*--token/);
});

test(
  'provide --bind serves a connecting dispatcher, and several providers can serve one code',
  requires('sh', 'coreutils'),
  async (context) => {
    const bound = trunkline(context, ['provide', '3001', '--bind', 'tcp://127.0.0.1:0', '--', 'echo', 'bound']);
    await bound.until(() => bound.out.includes('-- providing'), 'the provider is listening');
    const address = /at (tcp:\S+)/.exec(bound.out)![1]!;
    const daemon = await startDaemon(context, {
      services: [
        { code: 3001, providers: [address] },
        { code: 3002, sendHandler: 'roundRobin' },
      ],
    });
    const request = readAll(context, daemon, 3001);
    assert.equal(await request.exited, 0, request.err);
    assert.deepEqual(bodies(request), ['bound']);

    await provide(context, daemon, '3002', ['echo', 'left']);
    await provide(context, daemon, '3002', ['echo', 'right']);
    const subs = [readAll(context, daemon, 3002, '--params', '1'), readAll(context, daemon, 3002, '--params', '2')];
    for (const sub of subs) assert.equal(await sub.exited, 0, sub.err);
    assert.deepEqual(subs.flatMap(bodies).sort(), ['left', 'right']);
  },
);

test(
  'request prints the output of a command and exits with its exit code',
  requires('sh', 'coreutils'),
  async (context) => {
    const daemon = await startDaemon(context, configuration);
    await provide(context, daemon, '3001', ['sh', '-c', 'echo one; echo; printf two; exit 7']);
    await provide(context, daemon, '3002', ['sh', '-c', 'echo first; read -r line < {file}; echo "$line"']);
    await provide(context, daemon, '3003', ['true']);
    const request = (...args: string[]) => trunkline(context, ['request', ...args, '--dispatcher', daemon.address]);
    const [failed, silent] = [request('3001'), request('3003')];
    assert.equal(await failed.exited, 7, failed.err);
    assert.equal(failed.out, 'one\n\ntwo\n');
    assert.deepEqual([await silent.exited, silent.out], [0, ''], silent.err);

    const fifo = join(daemon.folder, 'fifo');
    execFileSync('mkfifo', [fifo]);
    const params = ['--params', JSON.stringify({ file: fifo }), '--execution', 'key'];
    const interrupted = request('3002', ...params);
    await using client = await connect(daemon.address, quiet);
    await new Promise((resolve) => {
      client
        .subscribe(3002, { params: { file: fifo }, call: { execution: 'key' } }, resolve)
        .on('accepted', ({ sequence }) => sequence > 0 && resolve(sequence));
    });
    const late = request('3002', ...params);
    await until(async () => (await subscribers(context, daemon)) === 3, 'all three subscribers have joined');
    assert.equal(await interrupted.kill('SIGINT'), 130, interrupted.err);
    writeFileSync(fifo, 'second\n');
    assert.equal(await late.exited, 1, late.err);
    assert.equal(late.out, 'second\n');
    assert.match(
      late.err,
      /the output is incomplete: the request joined an existing stream and missed 1 of its responses/,
    );
  },
);

async function subscribers(context: TestContext, { address }: DaemonProcess): Promise<unknown> {
  const streams = trunklineInProcess(context, ['streams', '--json', '--dispatcher', address]);
  assert.equal(await streams.exited, 0, streams.err);
  return (JSON.parse(streams.out) as { subscribers: number }[])[0]?.subscribers;
}

test('a program gets the execution key only for a service that serves commands', async (context) => {
  const daemon = await startDaemon(context, {
    services: [{ code: 1, serves: 'commands', deadline: '1m' }, { code: 2 }],
  });
  await provide(context, daemon, '1-2', [node, '-p', 'process.env.TRUNKLINE_EXECUTION ?? "unset"']);
  await using client = await connect(daemon.address, quiet);
  await assert.rejects(sendCommand(client, 1, { execution: 'a\0b' }), { code: 'REFUSED' });
  const execution = 'order é $7';
  assert.equal((await sendCommand(client, 1, { execution })).text(), execution);
  assert.equal((await client.request(2, { execution })).text(), 'unset');
});
