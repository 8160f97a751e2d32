import assert from 'node:assert/strict';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const PROGRAM = 'cd "$0"; touch started; until [ -e finish ]; do sleep 0.02; done; echo done';

/** Starts a provider whose program serves one request until `finish` is called. */
async function start(t: TestContext, kind: 'call' | 'stream', ...flags: string[]) {
  const folder = temporaryFolder(t);
  const { address, dispatcher } = await InProcessDaemon.start(t, [{ code: 1 }]);
  const provider = trunkline(t, ['provide', '1', '--connect', address, ...flags, '--', 'sh', '-c', PROGRAM, folder]);
  const client = await connect(address, quiet);
  t.after(() => client.close());
  const answer = kind === 'call' ? client.request(1).then((message) => message.text(), String) : undefined;
  if (kind === 'stream') client.subscribe(1, {}, () => {});
  await until(() => existsSync(join(folder, 'started')), 'the program runs');
  const beginDrain = async () => {
    void provider.kill('SIGTERM');
    await until(
      () => [...dispatcher.peers.values()].some((peer) => peer.provider?.stop !== undefined),
      'the drain begins',
    );
  };
  return { provider, answer, beginDrain, finish: () => writeFileSync(join(folder, 'finish'), '') };
}

test('a running call is answered, even after a second SIGTERM', async (t) => {
  const { provider, answer, beginDrain, finish } = await start(t, 'call');
  await beginDrain();
  const exited = provider.kill('SIGTERM');
  finish();
  assert.deepEqual([await answer, await exited, provider.err], ['done', 0, '']);
});

test('a call is cut off with a warning after --drain', async (t) => {
  const { provider } = await start(t, 'call', '--drain', '1s');
  assert.equal(await provider.kill('SIGTERM'), 0);
  assert.match(provider.err, /cut off 1 running call of service 1: .*drain/);
});

test('SIGINT ends a drain', async (t) => {
  const { provider, beginDrain } = await start(t, 'call');
  await beginDrain();
  assert.equal(await provider.kill('SIGINT'), 0);
});

test('a stream that is no call causes neither a delay nor a warning', async (t) => {
  for (const flags of [[], ['--drain', '1h']]) {
    const { provider } = await start(t, 'stream', ...flags);
    assert.equal(await provider.kill('SIGTERM'), 0);
    assert.doesNotMatch(provider.err, /cut off/);
  }
});
