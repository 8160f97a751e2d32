import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { startDaemon } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { until } from '../support/wait.js';

const services = [
  { code: 4001, kind: 'queue', storage: 'memory', retain: '1h', retry: QUICK_RETRY },
  { code: 4002, kind: 'queue', storage: 'memory', retain: '1h', ackTimeout: '300ms', retry: QUICK_RETRY },
  { code: 4003, kind: 'queue', storage: 'memory' },
];
const silent = { debug() {}, info() {}, warn() {}, error() {} };
const NOWHERE = 'tcp://127.0.0.1:1';
type Context = Parameters<typeof trunkline>[0];

async function bench(context: Context) {
  const daemon = await startDaemon(context, { services });
  const provider = await connect(daemon.address, { log: silent });
  context.after(() => provider.close());
  const start = (...args: readonly string[]) => trunkline(context, [...args, '--dispatcher', daemon.address]);
  const group = async (code: number) => {
    const command = start('queues', '--json');
    assert.equal(await command.exited, 0, command.err);
    const queues = JSON.parse(command.out) as { code: number; groups: { position: number; outstanding: number }[] }[];
    return queues.find((queue) => queue.code === code)!.groups[0];
  };
  return { daemon, provider, start, group };
}

const bodies = (count: number, size: number) =>
  Array.from({ length: count }, (_, index) => ({ body: `${index + 1} `.padEnd(size, 'x') }));

test('consume acknowledges a message only after writing it, so a killed consumer loses nothing', async (context) => {
  const { provider, start, group } = await bench(context);
  await provider.publishMany(4001, bodies(100, 20_000));
  const consumer = start('consume', '4001', '--group', 'g');
  consumer.child.stdout!.pause();
  await until(async () => ((await group(4001))?.outstanding ?? 0) > 0, 'messages are in flight');
  let position = -1;
  // Wait until the unread pipe is full.
  await until(async () => {
    const before = position;
    position = (await group(4001))!.position;
    return position === before;
  }, 'the position stops advancing');
  assert.ok(position < 90, `${position} of 100 were acknowledged`);
  const killed = consumer.kill('SIGKILL');
  consumer.child.stdout!.resume();
  assert.equal(await killed, 'SIGKILL');
  assert.ok(consumer.lines.length >= position, `${position} were acknowledged, ${consumer.lines.length} written`);
  const next = start('consume', '4001', '--group', 'g', '--idle', '500ms');
  assert.equal(await next.exited, 0, next.err);
  assert.equal(next.lines.length, 100 - position);
});

test('consume returns unwritten messages to the group on a signal or a closed pipe', async (context) => {
  const { provider, start, group } = await bench(context);
  await provider.publishMany(4001, bodies(100, 20_000));
  const left = start('consume', '4001', '--group', 'g');
  await left.until(() => left.lines.length > 0, 'a message is printed');
  left.child.stdout!.destroy();
  await provider.publishMany(4001, bodies(100, 20_000));
  assert.equal(await left.exited, 0, left.err);
  const stopped = start('consume', '4001', '--group', 'h');
  await stopped.until(() => stopped.lines.length > 0, 'a message is printed');
  assert.equal(await stopped.kill('SIGTERM'), 0, stopped.err);
  assert.equal((await group(4001))!.outstanding, 0);
  const rest = start('consume', '4001', '--group', 'h', '--idle', '500ms');
  assert.equal(await rest.exited, 0, rest.err);
  assert.equal(stopped.lines.length + rest.lines.length, 200, 'every message is printed exactly once');
});

test('consume --json reports a gap on standard error, so that publish accepts its output', async (context) => {
  const { daemon, provider, start } = await bench(context);
  await provider.publishMany(4003, bodies(3, 1));
  const first = start('consume', '4003', '--group', 'g', '--count', '1');
  assert.equal(await first.exited, 0, first.err);
  await until(async () => {
    const peek = start('peek', '4003', '--json');
    assert.equal(await peek.exited, 0, peek.err);
    return peek.lines.length === 2;
  }, 'the first message is deleted');
  const late = start('consume', '4003', '--group', 'late', '--count', '2', '--json');
  assert.equal(await late.exited, 0, late.err);
  assert.deepEqual(
    late.objects.map(({ sequence }) => sequence),
    [2, 3],
  );
  assert.match(late.err, /^\{"event":"gap","count":1,"first":1,"last":1,/m);
  const copy = trunkline(context, ['publish', '4001', '--json', '--dispatcher', daemon.address], { input: late.out });
  assert.equal(await copy.exited, 0, copy.err);
});

test('consume --count hands back the further messages without using up a delivery attempt', async (context) => {
  const { provider, start } = await bench(context);
  await provider.publishMany(4001, bodies(3, 1));
  for (const sequence of [1, 2]) {
    const one = start('consume', '4001', '--group', 'g', '--count', '1', '--json');
    assert.equal(await one.exited, 0, one.err);
    const printed = JSON.parse(one.out);
    assert.deepEqual([printed.sequence, printed.deliveries], [sequence, 1]);
  }
});

test('consume --count exits even if the last acknowledgement timed out', async (context) => {
  const { provider, start } = await bench(context);
  await provider.publishMany(4002, bodies(1, 300_000));
  const slow = start('consume', '4002', '--group', 'g', '--count', '1');
  slow.child.stdout!.pause();
  await until(() => slow.child.stdout!.readableLength > 0, 'the consumer has the message');
  // The first consumer cannot write the message, so the message is redelivered to the second consumer.
  const other = start('consume', '4002', '--group', 'g', '--count', '1');
  assert.equal(await other.exited, 0, other.err);
  slow.child.stdout!.resume();
  assert.equal(await slow.exited, 0, slow.err);
});

test('consume --count exits even if the dispatcher dies before the last acknowledgement', async (context) => {
  const { daemon, provider, start, group } = await bench(context);
  await provider.publishMany(4001, bodies(1, 300_000));
  const consumer = start('consume', '4001', '--group', 'g', '--count', '1');
  consumer.child.stdout!.pause();
  await until(async () => (await group(4001))?.outstanding === 1, 'the consumer has the message');
  await daemon.kill();
  consumer.child.stdout!.resume();
  assert.equal(await consumer.exited, 0, consumer.err);
  assert.match(consumer.err, /message 1: /);
});

test('without a dispatcher, consume waits and exits on --timeout but not on --idle', async (context) => {
  const where = ['--dispatcher', NOWHERE];
  const patient = trunkline(context, ['consume', '4001', '--idle', '100ms', ...where]);
  const hasty = trunkline(context, ['consume', '4001', '--timeout', '1500ms', ...where]);
  assert.equal(await hasty.exited, 4, hasty.err);
  await patient.until(
    () => patient.err.includes(`waiting for a dispatcher at ${NOWHERE}`),
    'the command reports that it is waiting',
  );
  assert.equal(await patient.kill('SIGTERM'), 0, patient.err);
});
