// Release 1.4.0 cannot purge with a filter, and ignores inputs that it does not know.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { silentLog as log } from '@trunkline/proto';
import { purgeMatching } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { NatsServer } from '../support/nats-server.js';
import { pythonTool, requires } from '../support/requirements.js';
import { buildRelease, current, type Version } from './versions.js';

const history = requires('git', 'git-history');
const released = history.skip ? current : await buildRelease('1.4.0');
const TOO_OLD = /too old to purge with a filter/;
const PYTHON = 'import sys, trunkline; trunkline.sync.connect(sys.argv[1]).queues.purge_matching(1, "true")';

function start(t: TestContext, { Daemon }: Version, more = {}) {
  const configuration = {
    services: [{ code: 1, kind: 'queue' as const }],
    dataDirectory: 'data',
    drain: '50ms',
    ...more,
  };
  return Daemon.start({ configuration, directory: temporaryFolder(t), log: { ...log, level: 'warn' } });
}

async function checkRefusals(t: TestContext, address: string, isCurrent: boolean): Promise<void> {
  await using client = await current.subscribe(address, { log });
  await using publisher = await current.publish(address, { log });
  await publisher.publish(1, 'job');
  for (const dryRun of [true, false])
    await assert.rejects(purgeMatching(client, 1, 'true', { dryRun }), { code: 'REFUSED', message: TOO_OLD });
  const command = trunklineInProcess(t, ['purge', '1', '--filter', 'true', '--dispatcher', address]);
  assert.equal(await command.exited, 3);
  assert.match(command.err, TOO_OLD);
  const params = { do: 'purge', code: 1, filter: 'false' };
  if (isCurrent) await assert.rejects(client.request(0, { params }), { code: 'PARAMS_INVALID' });
  await t.test('in Python', requires('python-tools'), async () => {
    const env = { ...process.env, PYTHONPATH: join(current.root, 'python-sdk/src') };
    await assert.rejects(promisify(execFile)(pythonTool('python'), ['-c', PYTHON, address], { env }), {
      stderr: TOO_OLD,
    });
  });
  assert.equal((await client.queues.peek(1)).length, 1);
}

test('a dispatcher of 1.4.0 refuses a purge with a filter, and deletes nothing', history, async (t) => {
  await using daemon = await start(t, released);
  await checkRefusals(t, daemon.address, false);
});

for (const [which, home, node] of [
  ['the home', released, current],
  ['the node in between', current, released],
] as const) {
  test(
    `a purge with a filter deletes nothing if ${which} is of 1.4.0`,
    requires('git', 'git-history', 'nats-server'),
    async (t) => {
      await using nats = await NatsServer.start();
      const cluster = (name: string) => ({ cluster: { name: 'test', node: name, nats: [nats.url], home: 'a' } });
      await using _home = await start(t, home, cluster('a'));
      await using other = await start(t, node, cluster('b'));
      await checkRefusals(t, other.address, node === current);
    },
  );
}
