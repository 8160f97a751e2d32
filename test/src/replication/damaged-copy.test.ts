import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { CopyDirectory } from '../../../dispatcher/dist/replication/copy-directory.js';
import { assertChunks, chunk, commit, readAll } from '../dispatcher/stores/helpers.js';
import { MemoryLog } from '../sim/replication/memory-log.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { until } from '../support/wait.js';
import { claim, startReplica } from './local-replica.js';

test('a corrupt copy does not replace the log, and is rebuilt from it', async (t) => {
  const directory = temporaryFolder(t);
  const log = new MemoryLog(64 * 1024, 2 ** 30);
  const chunks = [chunk(1, 1), chunk(1, 2), chunk(1, 3)];
  const first = startReplica(log.client(), new CopyDirectory(directory));
  const writer = await claim(first);
  await writer.open();
  await writer.commit(commit({ append: chunks }));
  await first.close();
  const file = join(directory, 'queues.db');
  const bytes = readFileSync(file);
  bytes.write('!', bytes.indexOf('1:2-2;'));
  writeFileSync(file, bytes);

  // A negative slack makes the home trim the log at once.
  const replica = startReplica(log.client(), new CopyDirectory(directory), { slack: -(2 ** 30) });
  try {
    const home = await claim(replica);
    let reason = '';
    home.onLost = ({ message }) => {
      reason = message;
    };
    await home.open();
    await until(() => reason !== '', 'the home gives up', 60_000);
    assert.match(reason, /this node's copy is damaged/);
    assert.equal(log.newestSeal(), undefined);
    await home.close();
    const repaired = await claim(replica);
    await repaired.open();
    assertChunks(await readAll(repaired, 1), chunks);
  } finally {
    await replica.close();
  }
});
