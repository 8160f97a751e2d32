import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** Number of sessions whose log lines overflow a pipe buffer. */
const SESSIONS = 500;

/** Starts a dispatcher that writes its log to the file descriptor `log`. */
async function dispatcherWithLog(t: TestContext, folder: string, log: number) {
  const probe = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => probe.once('listening', resolve));
  const { port } = probe.address() as { port: number };
  await new Promise((resolve) => probe.close(resolve));
  const address = `tcp://127.0.0.1:${port}`;
  const file = join(folder, 'trunkline.json');
  writeFileSync(file, JSON.stringify({ listen: [address], services: [{ code: 1001 }] }));
  const args = [join(repository, 'cli/bin/trunkline.js'), 'dispatcher', '--config', file];
  const child = spawn(process.execPath, args, { stdio: ['ignore', log, log] });
  const exited = new Promise((resolve) => {
    child.once('exit', (code, signal) => resolve(signal ?? code));
  });
  t.after(() => child.kill('SIGKILL'));
  return { address, child, exited };
}

test('a stalled log reader blocks neither streams nor shutdown', requires('coreutils'), async (t) => {
  const folder = temporaryFolder(t);
  const pipe = join(folder, 'log');
  execFileSync('mkfifo', [pipe]);
  const reader = spawn('cat', [pipe], { stdio: 'ignore' });
  t.after(() => reader.kill('SIGKILL'));
  const log = openSync(pipe, 'w');
  reader.kill('SIGSTOP');
  const { address, child, exited } = await dispatcherWithLog(t, folder, log);
  closeSync(log);

  const provider = await connectProvider(address);
  const client = await connect(address);
  t.after(() => Promise.all([provider.close(), client.close()]));
  provider.provide(1001, (subscription) => {
    const timer = setInterval(() => subscription.respond('tick'), 1);
    return () => clearInterval(timer);
  });
  let ticks = 0;
  client.subscribe(1001, {}, () => void ticks++);
  for (let session = 0; session < SESSIONS; session++) await (await connect(address, { timeoutMs: 20_000 })).close();
  const before = ticks;
  await until(() => ticks > before + 10, 'the stream continues');

  child.kill('SIGTERM');
  assert.equal(await exited, 0);
});

test('the dispatcher keeps running when the log disk is full', requires('linux'), async (t) => {
  const log = openSync('/dev/full', 'w');
  const { address, child, exited } = await dispatcherWithLog(t, temporaryFolder(t), log);
  closeSync(log);
  const client = await connect(address);
  t.after(() => client.close());
  const status = (await client.request(0, { params: { show: 'status' } })).json() as { sessions: number };
  assert.equal(status.sessions, 1);
  child.kill('SIGTERM');
  assert.equal(await exited, 0);
});
