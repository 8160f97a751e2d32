import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { type RunOptions, trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const services = [
  { code: 4001, kind: 'queue', storage: 'memory' },
  { code: 4002, kind: 'queue', storage: 'memory' },
  { code: 4003, kind: 'queue', storage: 'memory', maxMessages: 2 },
];
/** Timeout for polling a queue, in milliseconds. The timeout is long because a poll may start a process. */
const LIMIT = 60_000;
const NOWHERE = 'tcp://127.0.0.1:1';
const lines = (...texts: readonly string[]) => texts.map((text) => `${text}\n`).join('');

type Context = Parameters<typeof trunkline>[0];

function commands(context: Context, daemon: InProcessDaemon) {
  const run = (args: readonly string[], options: Pick<RunOptions, 'input'> = {}) =>
    trunklineInProcess(context, [...args, '--dispatcher', daemon.address], options);
  const start = (args: readonly string[], options: RunOptions = {}) =>
    trunkline(context, [...args, '--dispatcher', daemon.address], options);
  const peek = async (code: number) => {
    const command = run(['peek', String(code), '--json', '--limit', '1000']);
    assert.equal(await command.exited, 0, command.err);
    return command.objects;
  };
  return { run, start, peek };
}

test('publish stops at an invalid line, reports its number and stores the preceding lines', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run, peek } = commands(context, daemon);
  const good = Array.from({ length: 200 }, (_, index) => `{"body": ${index + 1}}`);
  for (const [bad, why] of [
    ['{"body": ', 'JSON'],
    ['[1]', 'not a JSON object'],
    ['{"body": 1, "atrs": {"a": 1}}', 'unknown field "atrs"'],
    ['{"body": {"base64": "%%%"}}', 'base64'],
    ['{"tag": 5}', 'META_INVALID'],
    ['{"attrs": {"a": [1]}}', 'META_INVALID'],
  ] as const) {
    const purge = run(['purge', '4001']);
    assert.equal(await purge.exited, 0, purge.err);
    const publish = run(['publish', '4001', '--json'], { input: lines(...good, bad, '{"body": "behind"}') });
    assert.equal(await publish.exited, 2, publish.err);
    assert.ok(publish.err.includes('line 201') && publish.err.includes(why), publish.err);
    assert.match(publish.err, /200 of 20\d messages published/);
    assert.deepEqual(
      (await peek(4001)).map(({ body }) => body),
      good.map((_, index) => index + 1),
    );
  }
});

test('publish preserves bytes and large integers, and accepts the output of consume', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run, start, peek } = commands(context, daemon);
  const raw = Buffer.concat([Buffer.from('a\u2028b\rc\r\n'), Buffer.from([0xff, 0xfe, 0x0a]), Buffer.from('\nlast')]);
  const publish = start(['publish', '4001'], { input: raw });
  assert.equal(await publish.exited, 0, publish.err);
  assert.deepEqual(
    (await peek(4001)).map(({ text, hex }) => text ?? hex),
    ['a\u2028b\rc', 'fffe', '', 'last'],
  );
  const message =
    '{"body":{"z":12345678901234567890,"a":"x\u2028y"},"attrs":{"n":9007199254740993,"raw":{"base64":"AQI="}}}';
  const base64 = '{"body":{"base64":"//4="},"tag":"t","key":"k"}';
  const both = '{"body":{"base64":"//4=","more":1}}';
  const json = run(['publish', '4002', '--json'], { input: lines(message, base64, both) });
  assert.equal(await json.exited, 0, json.err);
  const read = () => run(['consume', '4002', '--start', 'earliest', '--json', '--count', '3']);
  const first = read();
  assert.equal(await first.exited, 0, first.err);
  assert.match(first.lines[0]!, /"attrs":\{"n":9007199254740993,"raw":\{"base64":"AQI="\}\}/);
  assert.ok(first.lines[0]!.endsWith('"body":{"z":12345678901234567890,"a":"x\u2028y"}}'), first.lines[0]);
  assert.ok(first.lines[1]!.endsWith('"tag":"t","key":"k","attrs":{},"body":{"base64":"//4="}}'), first.lines[1]);
  assert.ok(first.lines[2]!.endsWith('"body":{"base64":"//4=","more":1}}'), first.lines[2]);
  const again = run(['publish', '4002', '--json'], { input: lines(...first.lines) });
  assert.equal(await again.exited, 0, again.err);
  const second = run(['consume', '4002', '--start', 'after:3', '--json', '--count', '3']);
  assert.equal(await second.exited, 0, second.err);
  const without = (line: string) => line.replace(/"(sequence|publishedAt)":\d+/g, '');
  assert.deepEqual(second.lines.map(without), first.lines.map(without));
});

test('republishing preserves the content type, ambiguous JSON bodies and non-finite numbers', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run } = commands(context, daemon);
  const messages = [
    '{"body":"<order/>","contentType":"application/xml"}',
    '{"body":"a text that is JSON","json":true}',
    '{"body":{"base64":"AQI="},"json":true}',
    '{"body":"a","attrs":{"nan":{"double":"NaN"},"low":{"double":"-Infinity"},"zero":{"double":"-0"},"text":"NaN"}}',
  ];
  const copied = async (code: string, input: readonly string[]) => {
    const publish = run(['publish', code, '--json'], { input: lines(...input) });
    assert.equal(await publish.exited, 0, publish.err);
    const consume = run(['consume', code, '--start', 'earliest', '--json', '--count', '4']);
    assert.equal(await consume.exited, 0, consume.err);
    return consume.lines.map((line) => line.replace(/"code":\d+|"publishedAt":\d+,/g, ''));
  };
  const first = await copied('4001', messages);
  for (const [index, message] of messages.entries()) {
    for (const [name, value] of Object.entries(JSON.parse(message))) {
      assert.deepEqual(JSON.parse(first[index]!.replace('{"deliveries":1,,', '{'))[name], value);
    }
  }
  assert.deepEqual(
    await copied(
      '4002',
      first.map((line) => line.replace(',,', ',')),
    ),
    first,
  );
  for (const wrong of ['{"body":1,"json":1}', '{"attrs":{"a":{"double":"1"}}}']) {
    assert.equal(await run(['publish', '4001', '--json'], { input: lines(wrong) }).exited, 2);
  }
});

test('publish preserves the text of a JSON body and accepts the output of peek', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run } = commands(context, daemon);
  const messages = [
    '{"key":"k","body":{"price": 1.0, "text":"a\\"}\\u00e9\\\\","more":[1e3,-0,{"body":2.50}]} }',
    '{"b\\u006fdy":[1.10],"contentType":"application/json"}',
    '{"body":"\\u0061","json":true}',
    '{"body":{"base64":"AQI="},"json":true}',
    '{"body":"{\\"a\\": 1.0}","contentType":"text/plain"}',
    '{"body":{"base64":"//4="},"tag":"t"}',
    '{"body":1.0,"attrs":{"raw":{"base64":"AP8="},"nan":{"double":"NaN"},"n":9007199254740993},"ttlMs":60000}',
    '{}',
  ];
  const bodies = [
    '{"price": 1.0, "text":"a\\"}\\u00e9\\\\","more":[1e3,-0,{"body":2.50}]}',
    '[1.10]',
    '"\\u0061"',
    '{"base64":"AQI="}',
    '"{\\"a\\": 1.0}"',
    '{"base64":"//4="}',
    '1.0',
    '""',
  ];
  const publish = async (code: string, input: readonly string[]) => {
    const command = run(['publish', code, '--json'], { input: lines(...input) });
    assert.equal(await command.exited, 0, command.err);
  };
  const consume = async (code: string) => {
    const command = run(['consume', code, '--start', 'earliest', '--json', '--count', '8']);
    assert.equal(await command.exited, 0, command.err);
    return command.lines.map((line) => line.replace(/"(code|publishedAt)":\d+,/g, ''));
  };
  await publish('4001', messages);
  const peeked = run(['peek', '4001', '--json']);
  assert.equal(await peeked.exited, 0, peeked.err);
  const first = await consume('4001');
  assert.deepEqual(
    first.map((line) => line.slice(line.indexOf('"body":') + '"body":'.length, -1)),
    bodies,
  );
  await publish('4002', peeked.lines);
  assert.deepEqual(await consume('4002'), first);
  for (const [wrong, why] of [
    ['{"hex":"0"}', 'hex digit pairs'],
    ['{"text":1}', 'must be a string'],
    ['{"text":"a","body":"b"}', 'only one of "body", "text" and "hex"'],
    ['{"size":3000000,"hex":"07"}', 'peek truncated this body of 3000000 bytes'],
  ] as const) {
    const command = run(['publish', '4001', '--json'], { input: lines(wrong) });
    assert.equal(await command.exited, 2);
    assert.ok(command.err.includes(why), command.err);
  }
});

test('publish reports the line rejected by a full queue, and --retry waits for space', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run, start, peek } = commands(context, daemon);
  const full = run(['publish', '4003'], { input: lines('1', '2', '3') });
  assert.equal(await full.exited, 3);
  assert.match(full.err, /line 3: QUEUE_FULL/);
  const retry = start(['publish', '4003', '--retry'], { input: lines('4', '5') });
  await until(async () => (await peek(4003)).length === 2, 'the queue is full', LIMIT);
  const purge = run(['purge', '4003']);
  assert.equal(await purge.exited, 0);
  assert.equal(await retry.exited, 0, retry.err);
  assert.deepEqual((await peek(4003)).map(({ text }) => text).sort(), ['4', '5']);
});

test('on a signal, publish waits for outstanding confirmations and reports whether all input was stored', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { start, peek } = commands(context, daemon);
  const publish = start(['publish', '4001'], { input: lines('1', '2'), open: true });
  await until(async () => (await peek(4001)).length === 2, 'both messages are stored', LIMIT);
  assert.equal(await publish.kill('SIGTERM'), 0, publish.err);
  assert.match(publish.err, /2 of 2 messages published/);
  const alone = trunkline(context, ['publish', '4001', '--dispatcher', NOWHERE], { input: lines('1'), open: true });
  await alone.until(() => alone.err.includes('waiting for a dispatcher'), 'the command reports that it is waiting');
  assert.equal(await alone.kill('SIGINT'), 130, alone.err);
  assert.match(
    alone.err,
    /0 of 1 messages published\ntrunkline: interrupted after line 1: not all input was published/,
  );
});

test('publish --json accepts UTF-16, a byte order mark, CRLF and blank lines', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const { run } = commands(context, daemon);
  const text = '\ufeff{"body":"é"}\r\n\r\n  \n{"body":12345678901234567890}\r\n';
  for (const input of [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()]) {
    const publish = run(['publish', '4001', '--json'], { input });
    assert.equal(await publish.exited, 0, publish.err);
    assert.match(publish.err, /2 of 2 messages published/);
  }
  const peeked = run(['peek', '4001', '--json']);
  assert.equal(await peeked.exited, 0, peeked.err);
  const bodies = peeked.lines.map((line) => /"(?:text|body)":(.*)\}$/.exec(line)![1]);
  assert.deepEqual(
    bodies,
    [1, 2, 3].flatMap(() => ['"é"', '12345678901234567890']),
  );
});

test('publish exits when its session is refused, even while the input is idle', async (context) => {
  const daemon = await InProcessDaemon.start(context, services, { tokens: ['secret'] });
  const { start } = commands(context, daemon);
  const publish = start(['publish', '4001'], { open: true });
  assert.equal(await publish.exited, 1, publish.err);
  assert.match(publish.err, /UNAUTHENTICATED/);
  const directory = trunkline(context, ['publish', '4001', '--dispatcher', NOWHERE], { open: true });
  directory.child.stdin!.destroy();
  assert.equal(await directory.exited, 0, directory.err);
});

test('publish applies backpressure to endless input, so memory stays bounded', requires('linux'), async (context) => {
  const publish = trunkline(context, ['publish', '4001', '--dispatcher', NOWHERE, '--in-flight', '65536'], {
    open: true,
  });
  const chunk = Buffer.from(`${'x'.repeat(65_535)}\n`.repeat(16));
  const { stdin } = publish.child;
  let written = 0;
  let blocked = false;
  const bound = 300 * 1024 * 1024;
  while (!blocked && written < bound) {
    written += chunk.length;
    if (stdin!.write(chunk)) continue;
    const drained = new Promise<void>((resolve) => stdin!.once('drain', resolve));
    let over = false;
    drained.then(() => {
      over = true;
    });
    await until(() => over, 'the command reads more input', 2000).catch(() => {
      blocked = true;
    });
  }
  assert.ok(blocked, `${written} bytes were read`);
  await publish.until(() => publish.err.includes('waiting for a dispatcher'), 'the command is running');
  assert.equal(publish.ended, undefined, publish.err);
  const rss = Number(/VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${publish.pid}/status`, 'utf8'))![1]) / 1024;
  assert.ok(rss < 250, `${rss} MiB`);
  assert.equal(await publish.kill('SIGTERM'), 143);
});
