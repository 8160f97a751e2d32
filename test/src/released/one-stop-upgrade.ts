// The upgrade of a cluster from 1.5, and its rollback, as docs/upgrading-from-1.5.md describes them.
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { quiet } from '../support/in-process-daemon.js';
import { LoadedCluster, NODES, SETTLED_PUBLISHES } from './loaded-cluster.js';
import { entryOf, QUEUE, releaseBucket } from './upgraded-cluster.js';
import type { Version } from './versions.js';

interface Upgrade {
  readonly signal: 'SIGTERM' | 'SIGKILL';
  readonly rollsBack: boolean;
}

/** Stops three replicated nodes at once while released programs use them, and starts the other version. */
export async function upgradeUnderLoad(released: Version, { signal, rollsBack }: Upgrade): Promise<number> {
  await using cluster = await LoadedCluster.start(released);
  const { system, addresses, confirmed } = cluster;
  const nodes = NODES.map((node) => system.node(node));
  const stopAll = async () => {
    for (const { dispatcher } of nodes) dispatcher.signal(signal);
    await Promise.all(nodes.map(({ dispatcher }) => dispatcher.ended()));
  };
  const run = (...args: string[]) => promisify(execFile)(process.execPath, [released.command, ...args]);
  const backup = join(nodes[0]!.folder, 'queues.backup');

  if (rollsBack) await run('backup', backup, '--dispatcher', addresses[0]!);
  await stopAll();
  await Promise.all(nodes.map((node) => node.startDispatcher()));
  await cluster.settle();
  const last = await cluster.assertNothingLost();
  if (!rollsBack) return confirmed.size;

  // The release cannot read the new formats, so the queues return to the backup.
  await last.stop();
  await stopAll();
  if (signal === 'SIGKILL') await releaseBucket(system);
  await system.onLog('DELETE');
  for (const node of NODES) rmSync(system.directory(node), { recursive: true });
  await run('restore', backup, system.directory('a'));
  for (const node of nodes) await node.startDispatcher(entryOf(released));
  await cluster.complete();
  let backlog = 0;
  await using reader = await released.subscribe(addresses, quiet);
  reader.consume(QUEUE, { group: 'idle' }, () => void backlog++);
  await system.until(() => backlog >= SETTLED_PUBLISHES, 'the idle group gets the backlog of the backup');
  await cluster.flowing();
  return confirmed.size;
}
