import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { requires } from '../../../support/requirements.js';
import { until } from '../../../support/wait.js';
import { connectRaw, dealer, frame } from './raw.js';

test('rejects connections beyond the open-file limit and keeps serving existing ones', requires('sh'), async (t) => {
  const code = `
    import { ZmtpTransport } from '@trunkline/proto/internal/node';
    const log = { debug() {}, info() {}, error() {}, warn(fields, message) { console.log(message + ': ' + fields.error); } };
    const transport = new ZmtpTransport({ log });
    const listener = await transport.listen('tcp://127.0.0.1:0', { onBatch(link, batch) { link.send(batch); } });
    console.log(listener.address);
    process.stdin.on('data', () => console.log(transport.counters.faults));`;
  const shell = 'ulimit -n 100; exec "$0" --input-type=module -e "$1"';
  const child = spawn('sh', ['-c', shell, process.execPath, code], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.after(() => child.kill('SIGKILL'));
  const lines: string[] = [];
  createInterface(child.stdout).on('line', (line) => lines.push(line));
  await until(() => lines.length === 1, 'the child process is listening');
  const address = lines[0]!;
  const validPeer = await dealer(t, address);
  const idleClients = await Promise.all(Array.from({ length: 45 }, () => connectRaw(t, address)));
  await until(() => idleClients.filter((rawClient) => rawClient.closed).length === 10, 'ten connections are rejected');
  validPeer.write(frame(0, 'hello'));
  await until(() => validPeer.frames.length === 1, 'the existing peer is still served');
  for (const rawClient of idleClients) rawClient.socket.destroy();
  let served = false;
  await until(async () => {
    const late = await connectRaw(t, address);
    await until(() => late.closed || late.receivedBytes === 64, 'the connection is greeted or rejected');
    served = !late.closed;
    late.socket.destroy();
    return served;
  }, 'new connections are accepted again');
  child.stdin.write('?');
  await until(() => lines.length >= 3, 'the child process has printed its counter');
  assert.equal(lines[1], 'accepting a connection failed: the limit of 36 connections is reached');
  assert.ok(Number(lines.at(-1)) >= 10);
  child.kill();
  await once(child, 'exit');
});
