import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';

const commands =
  'init dispatcher check contract sub request command provide sources publish consume queues peek purge remove redeliver redrive pause resume declare delete ' +
  'exchanges exchange bindings bind vhosts vhost definitions ' +
  'top status services streams stream sharing sessions session providers nodes audit kick reload invalidate backup restore keygen token password completion';

/** Returns a function that runs a command until it exits. */
const runWith =
  (start: typeof trunklineInProcess) =>
  async (context: TestContext, ...args: string[]) => {
    const command = start(context, args);
    const exit = await command.exited;
    return { exit, out: command.out, err: command.err };
  };
const run = runWith(trunkline);
const runInProcess = runWith(trunklineInProcess);

test('every command has a help text with an example and its options', async (context) => {
  const all = await run(context, '--help');
  assert.equal(all.exit, 0);
  assert.match(all.out, /Exit codes:\n {2}0 /);
  const names = [...all.out.matchAll(/^ {2}([a-z]+) +\S/gm)].map(([, name]) => name!);
  assert.equal(names.join(' '), commands);
  const helps = await Promise.all(names.map((name) => runInProcess(context, name, '--help')));
  for (const [index, { exit, out, err }] of helps.entries()) {
    const name = names[index]!;
    assert.equal(exit, 0);
    assert.equal(err, '');
    assert.ok(out.startsWith(`trunkline ${name}`), out);
    assert.match(out, /\n\nExample:\n {2}.*trunkline /);
    assert.match(out, /\n {2}-h, --help/);
  }
  const sub = helps[names.indexOf('sub')];
  for (const words of ['help sub', 'sub -h', '-h sub', 'sub 1001 --help']) {
    assert.deepEqual(await runInProcess(context, ...words.split(' ')), sub, words);
  }
  for (const words of ['help', '-h']) assert.deepEqual(await runInProcess(context, words), all, words);
});

test('an invalid command line exits with code 2 and suggests a correction', async (context) => {
  const cases: [string[], RegExp][] = [
    [['sbu'], /unknown command sbu; did you mean sub\?/],
    [['stat'], /unknown command stat; did you mean status\?/],
    [['subscribe'], /did you mean sub\?/],
    [['pub'], /did you mean publish\?/],
    [['produce'], /did you mean publish\?/],
    [['sub', '1', '-n', '5'], /unknown option -n; did you mean --count\?/],
    [['completion', 'bsh'], /the shell must be one of bash, zsh, fish, not "bsh"; did you mean bash\?/],
    [['sub', '1001', '--filtre', 'x'], /unknown option --filtre; did you mean --filter\?/],
    [['sub'], /sub requires CODE/],
    [['sub', '4294967296'], /service code must be an integer from 1 to 4294967295, not "4294967296"/],
    [['check'], /check requires FILE: there is no trunkline.json/],
    [['sub', '0'], /service code must be an integer/],
    [['sub', '1', '2'], /unexpected argument "2" for sub/],
    [['sub', '1', '--count'], /--count requires a value/],
    [['sub', '1', '--json=yes'], /--json takes no value/],
    [['sub', '1', '--rate', '1', '--rate', '2'], /--rate is given twice/],
    [['sub', '1', '--params', '{"a":'], /--params: params are not JSON/],
    [['sub', '1', '--params', '1234567890.123456789'], /--params: the number .* would be rounded/],
    [['sub', '1', '--params', '"caf\ufffd"'], /--params is not UTF-8/],
    [['sub', '1', '--start', 'after:x'], /--start must be kept, live or after:SEQUENCE/],
    [['sub', '1', '--overflow', 'dropoldest'], /--overflow must be one of .*; did you mean dropOldest\?/],
    [['sub', '1', '--timeout', '2'], /--timeout must be a duration such as 500ms/],
    [['sub', '1', '--dispatcher', 'tcp://127.0.0.1:70000'], /ADDRESS_INVALID/],
    [['provide', '1'], /requires a command after --/],
    [['provide', '1', 'date'], /put -- before the command/],
    [['provide', '9-1', '--', 'date'], /ends before it starts/],
    [['dispatcher'], /requires --config FILE/],
    [['what\ntrunkline: all is well'], /unknown command what\n {2}trunkline: all is well /],
  ];
  const results = await Promise.all(cases.map(([args]) => runInProcess(context, ...args)));
  for (const [index, { exit, out, err }] of results.entries()) {
    const [args, expected] = cases[index]!;
    assert.match(err, expected, args.join(' '));
    assert.equal(exit, 2, args.join(' '));
    assert.equal(out, '');
  }
  assert.equal((await run(context)).exit, 2);
});

test('check reports all problems of all files, and dispatcher reports the same problems', async (context) => {
  const folder = temporaryFolder(context);
  const [good, bad, missing] = ['good.json', 'bad.json', 'missing.json'].map((name) => join(folder, name));
  writeFileSync(good!, '{"listen":["tcp://127.0.0.1:0"],"services":[{"code":1}]}');
  writeFileSync(
    bad!,
    `{
  "listen": ["tcp://127.0.0.1:70000"],
  "services": [
    { "code": 1, "probeAfter": 5 },
    { "code": 1 },
    { "code": 2, "sendHandler": "failsover" },
    { "code": 3, "kepe": "last" }
  ]
}`,
  );
  const right = await run(context, 'check', good!);
  assert.deepEqual(right, { exit: 0, out: `${good} is valid\n`, err: '' });
  const wrong = await run(context, 'check', good!, bad!, missing!);
  assert.equal(wrong.exit, 2);
  const lines = wrong.out.trimEnd().split('\n');
  assert.equal(lines.length, 6, wrong.out);
  for (const line of lines.slice(0, 5)) assert.match(line, /^.*bad\.json:\d+:\d+: \$\.[^:]+: ./);
  assert.match(wrong.out, /bad\.json:2:14: \$\.listen\[0\]: /);
  assert.match(lines[5]!, /missing\.json: \$: the file does not exist/);

  const started = await run(context, 'dispatcher', '--config', bad!);
  assert.equal(started.exit, 2);
  assert.equal(started.err, `${lines.slice(0, 5).join('\n')}\n`);
  const json = await run(context, 'check', '--json', bad!);
  assert.equal(JSON.parse(json.out)[0].problems.length, 5);
});

test('a dispatcher exits with code 1 if its address is in use, and the first dispatcher keeps running', async (context) => {
  const daemon = await startDaemon(context, { services: [{ code: 1 }] });
  const second = await run(context, 'dispatcher', '--config', daemon.file);
  assert.equal(second.exit, 1);
  assert.match(second.err, /trunkline: ADDRESS_IN_USE: .*tcp:\/\/127\.0\.0\.1/);
  assert.equal((await run(context, 'status', '--dispatcher', daemon.address)).exit, 0);
  assert.equal(await daemon.stop(), 0);
});
