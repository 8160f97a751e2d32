import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { openConnection } from '@trunkline/proto/internal/connect';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { bind, connect as connectProvider } from '@trunkline/publisher';
import { Client, connect } from '@trunkline/subscriber';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const invalid = { code: 'OPTION_INVALID' };
const pair = curveKeyPair();
const curve = { serverKey: pair.publicKey };

test('a security option that cannot take effect is an error', async () => {
  for (const target of ['ws://127.0.0.1:1', ['tcp://127.0.0.1:1', 'ws://127.0.0.1:1']]) {
    await assert.rejects(connect(target, { curve }), invalid);
    await assert.rejects(connectProvider(target, { curve, everywhere: true }), invalid);
  }
  for (const options of [
    { tls: true },
    { ca: 'x' },
    { cruve: curve },
    curve,
    { curve: pair },
    { curve: { ...curve, secretkey: 'x' } },
  ])
    await assert.rejects(connect('tcp://127.0.0.1:1', options as object), invalid);
  await assert.rejects(bind('ws://127.0.0.1:0', { curve: pair }), invalid);
  for (const options of [{ tokne: 'a' }, { allowedKeys: [] }, { curve: { ...pair, allowedkeys: [] } }])
    await assert.rejects(bind('tcp://127.0.0.1:0', options as object), invalid);
});

test('a serverKey function that throws fails the connection', async () => {
  const serverKey = () => assert.fail('no key');
  await assert.rejects(connect('tcp://127.0.0.1:1', { curve: { serverKey }, timeoutMs: 50, log: silentLog }), invalid);
});

test('a shared connection warns once about other connection options, but refuses curve', async (t) => {
  const { daemon } = await InProcessDaemon.open(t, { listen: ['tcp://127.0.0.1:*'], services: [{ code: 1 }] });
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message.split(' ')[2]!) };
  const options = () => ({ token: 'a', limits: { heartbeat: 500 } });
  await using client = await connect(daemon.address, options());
  await assert.rejects(connectProvider(client.connection, { curve }), invalid);
  const others = [{ token: () => 'a' }, { limits: { heartbeat: 1 } }, { everywhere: true }];
  for (const other of [options(), ...others, ...others])
    await (await connectProvider(client.connection, { ...other, log })).close();
  assert.deepEqual(warnings, ['token', 'limits', 'everywhere']);
});

test('curve with a wss:// address causes a warning', async () => {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message) };
  await new Client(openConnection(['tcp://127.0.0.1:1', 'wss://127.0.0.1:1'], { curve, log })).close();
  assert.deepEqual(warnings, ['the option curve has no effect on a wss:// address, which uses TLS']);
});

test('options that contradict the delivery mode, and concurrency without a handler, cause one warning', async () => {
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_: object, message: string) => void warnings.push(message) };
  await using client = new Client(openConnection('tcp://127.0.0.1:1'), { log });
  for (let count = 0; count < 2; count++) client.subscribe(1, { return: 'broadcast', group: 'a', rate: 1 });
  client.consume(1, { group: null, concurrency: 2 });
  assert.deepEqual(warnings, [
    "the option group has no effect with return: 'broadcast'",
    "the option rate has no effect with return: 'broadcast'",
    'the option concurrency has no effect without a handler',
  ]);
});
