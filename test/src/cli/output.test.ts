import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const services = [
  { code: 1001, keep: { ring: 10 } },
  { code: 4001, kind: 'queue', storage: 'memory' },
];
/** Removes the "waiting for a dispatcher" lines that a command may print on a busy machine. */
const withoutWaiting = (err: string) => err.replaceAll(/^.*waiting for a dispatcher.*\n/gm, '');
const silent = { debug() {}, info() {}, warn() {}, error() {} };

test('--output writes only messages to standard output, as body, json or a template', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const where = ['--dispatcher', daemon.address];
  const provider = await connect(daemon.address, { log: silent });
  context.after(() => provider.close());
  provider.provide(1001, (subscription) => {
    subscription.respond('{"a":\n1}', { json: true, key: 'ä', tag: 't', attrs: { n: 9007199254740993n, text: 'x' } });
    subscription.respond('\u001b[2Jred');
    subscription.end({ exit: 0 });
  });
  const run = async (...args: readonly string[]) => {
    const command = trunkline(context, [...args, ...where]);
    command.child.stdout!.setEncoding('latin1');
    return { exit: await command.exited, out: command.out, err: withoutWaiting(command.err) };
  };
  const [body, json, old, format] = await Promise.all([
    run('sub', '1001', '--params', '1', '--output', 'body'),
    run('sub', '1001', '--params', '2', '--output', 'json'),
    run('sub', '1001', '--params', '2', '--json'),
    run('sub', '1001', '--params', '3', '--output', '%t %o %k %K %g %h %S %R%%|%s\\0\\xff\\101\\\\\\n'),
  ]);
  assert.deepEqual([body.exit, body.out], [0, '{"a":\n1}\n\u001b[2Jred\n']);
  assert.equal(body.err, "-- status: live\n-- end: EXITED with exit code 0 (the provider's command exited)\n");
  const unstable = /"(generation|snapshot)":\w+/g;
  const messages = old.out.split('\n').filter((line) => !line.startsWith('{"event"'));
  assert.equal(json.out.replaceAll(unstable, ''), messages.join('\n').replaceAll(unstable, ''));
  assert.equal(
    format.out,
    '1001 1 \u00c3\u00a4 2 t n=9007199254740993,text=x 8 \0\0\0\b%|{"a":\n1}\0\u00ffA\\\n' +
      '1001 2  0   7 \0\0\0\u0007%|\u001b[2Jred\0\u00ffA\\\n',
  );

  const publish = trunklineInProcess(context, ['publish', '4001', ...where], { input: 'one\ntwo\n' });
  assert.equal(await publish.exited, 0, publish.err);
  const consumed = await run('consume', '4001', '--group', 'g', '--output', 'body', '--count', '2');
  assert.deepEqual(consumed, { exit: 0, out: 'one\ntwo\n', err: '' });
});

test('rejects an invalid --output format and an empty --group', async (context) => {
  const cases = [
    [['sub', '1', '--output', '%s %Q'], /unknown sequence %Q in --output; the valid sequences are\n {2}%s {2}body\n/],
    [['sub', '1', '--output', '%s\\q'], /unknown sequence \\q in --output; the valid sequences are/],
    [
      ['consume', '1', '--output', 'bodies'],
      /must be body, json or a template with placeholders such as .*, not "bodies"/,
    ],
    [['sub', '1', '--output', 'body', '--json'], /--json and --output cannot be used together/],
    [['consume', '1', '--group', ''], /--group is empty: check for an unset shell variable/],
  ] as const;
  const commands = cases.map(([args]) => trunklineInProcess(context, args));
  for (const [index, command] of commands.entries()) {
    assert.equal(await command.exited, 2, command.err);
    assert.match(command.err, cases[index]![1]);
  }
});

test('using a queue as a live service, or the reverse, fails with the name of the right command', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const where = ['--dispatcher', daemon.address];
  const cases = [
    [['sub', '4001'], 3, 'OPTION_INVALID: 4001 is a queue: read it with consume() or trunkline consume'],
    [['request', '4001'], 2, 'OPTION_INVALID: 4001 is a queue: read it with consume() or trunkline consume'],
    [
      ['consume', '1001', '--group', 'g'],
      3,
      'OPTION_INVALID: 1001 is a live service: read it with subscribe() or trunkline sub',
    ],
  ] as const;
  const commands = cases.map(([args]) => trunklineInProcess(context, [...args, ...where]));
  for (const [index, command] of commands.entries()) {
    const [, exit, refusal] = cases[index]!;
    assert.equal(await command.exited, exit, command.err);
    assert.equal(withoutWaiting(command.err), `trunkline: ${refusal}\n`);
  }
  for (const name of ['sub', 'request']) {
    const waiting = trunkline(context, [name, '1001', ...where]);
    await waiting.until(
      () => waiting.err.includes('waiting: no provider for service 1001\n'),
      'the command reports the missing provider',
    );
    assert.equal(await waiting.kill('SIGINT'), name === 'sub' ? 0 : 130);
  }
  const alone = trunkline(context, ['consume', '4001', ...where]);
  await alone.until(() => alone.err.includes('--start earliest'), 'the command suggests --start earliest');
  assert.equal(await alone.kill('SIGINT'), 0);
});
