import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { WebSocket } from 'ws';
import { trunkline } from '../support/command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const listen = ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0'];

test('TCP, WebSocket and command-line clients share one upstream subscription', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 1001, keep: 'last' }], { listen });
  const [tcp, ws] = local.dispatcher.addresses as [string, string];
  assert.match(ws, /^ws:\/\/127\.0\.0\.1:\d+\/trunkline$/);
  const provider = await connectProvider(ws, quiet);
  let starts = 0;
  provider.provide(1001, (subscription) => {
    starts++;
    subscription.respond({ price: 7 });
  });
  t.after(() => provider.close());
  const got: unknown[] = [];
  for (const address of [tcp, ws, ws]) {
    const client = await connect(address, quiet);
    t.after(() => client.close());
    client.subscribe(1001, {}, (message) => void got.push(message.json()));
  }
  await until(() => got.length === 3, 'all clients have received the response');
  assert.deepEqual(got, Array(3).fill({ price: 7 }));
  const command = trunkline(t, ['sub', '1001', '--dispatcher', ws, '--count', '1']);
  assert.equal(await command.exited, 0);
  assert.match(command.out, /"price":7/);
  assert.equal(starts, 1);
});

test('a WebSocket client reconnects and resumes without loss', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 1001, keep: { ring: 100 }, linger: '10s' }], { listen });
  const ws = local.dispatcher.addresses[1]!;
  const provider = await connectProvider(local.address, quiet);
  let respond = (_value: number): void => {};
  provider.provide(1001, (subscription) => {
    respond = (value) => void subscription.respond(value);
  });
  const client = await connect(ws, quiet);
  t.after(() => Promise.all([client.close(), provider.close()]));
  const got: unknown[] = [];
  const subscription = client.subscribe(1001, {}, (message) => void got.push(message.json()));
  const gaps: unknown[] = [];
  subscription.on('gap', (gap) => gaps.push(gap));
  await subscription.accepted();
  respond(1);
  await until(() => got.length === 1, 'the first response arrives');
  const states: string[] = [];
  client.on('state', (state) => states.push(state));
  // The dispatcher drops the session, and the client sees its connection close.
  const [session] = [...local.dispatcher.host.all()].filter(({ link }) => link.label.startsWith('ws:'));
  session!.lost('given up');
  respond(2);
  await until(() => got.length === 2, 'the second response arrives');
  respond(3);
  await until(() => got.length === 3, 'the third response arrives');
  assert.deepEqual([got, gaps], [[1, 2, 3], []]);
  assert.deepEqual(states, ['disconnected', 'connected']);
});

test('a proxied WebSocket connection is accepted only when authentication is configured', async (t) => {
  const http = '127.0.0.1:0';
  const local = await InProcessDaemon.start(t, [], { listen, http });
  const listeners = () => [local.dispatcher.addresses[1]!, `${local.dispatcher.httpAddress}/trunkline`];
  const opens = async (address: string, headers: Record<string, string> = { 'x-forwarded-for': '203.0.113.7' }) => {
    const socket = new WebSocket(address, 'trunkline.1', { headers });
    const [outcome] = await Promise.race([once(socket, 'open').then(() => ['open']), once(socket, 'error')]);
    socket.on('error', () => {});
    socket.terminate();
    return String(outcome);
  };
  for (const listener of listeners()) {
    assert.match(await opens(listener), /403/);
    assert.match(await opens(listener, { origin: 'http://evil.example' }), /403/);
    assert.match(await opens(`${listener}/other`), /40[34]/);
    assert.equal(await opens(listener, { origin: new URL(listener).origin.replace('ws:', 'http:') }), 'open');
  }
  local.write({ listen, http, services: [], tokens: ['secret'] });
  await local.daemon.reloadOrThrow();
  for (const listener of listeners()) assert.equal(await opens(listener), 'open');
});

test('the SDKs load the WebSocket modules only for WebSocket addresses', async (t) => {
  const local = await InProcessDaemon.start(t, [{ code: 1001 }]);
  const script = `
    import { connect } from '@trunkline/subscriber';
import { WebSocket } from 'ws';
    import { bind } from '@trunkline/publisher';
    await (await bind('tcp://127.0.0.1:0')).close();
    await (await connect('${local.address}')).close();
    console.log(process.moduleLoadList.filter((name) => /\\\\b(http|https|tls)$/.test(name)).join());`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let out = '';
  child.stdout.on('data', (text) => {
    out += text;
  });
  await once(child, 'close');
  assert.equal(out, '\n');
});
