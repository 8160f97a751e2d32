// Scenarios in which nodes of the last release and of the current build use one NATS server.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { type CopyRow, queue, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import { flowing, LIMIT } from '../support/process-cluster.js';
import { watch } from '../support/watch.js';
import type { Version } from './versions.js';

export const QUEUE = 41;
export const STREAM = 2;
const NODES = ['a', 'b', 'c'];
/** Number of publishes in flight. */
const PUBLISHERS = 8;
/** Number of confirmed publishes that show a working cluster. */
const SETTLED_PUBLISHES = 200;

export const entryOf = ({ root }: Version) => ({ entry: pathToFileURL(`${root}/dispatcher/dist/index.js`).href });

/** Returns a node's view of the cluster. The released SDK can ask both versions. */
export async function viewOf(released: Version, address: string): Promise<CopyRow[]> {
  await using client = await released.subscribe(address, { ...quiet, timeoutMs: LIMIT });
  return ((await client.request(0, { params: { show: 'nodes' } })).json() as { items: CopyRow[] }).items;
}

/** The step of a rollback that docs/upgrading-from-1.5.md gives as `nats stream edit`. */
export async function releaseBucket({ nats }: ReplicatedCluster): Promise<void> {
  const client = await connect({ servers: nats.url });
  const { streams } = await jetstreamManager(client);
  await streams.update('KV_trunkline_test', { subjects: ['$KV.trunkline_test.>'] }).finally(() => client.close());
}

export async function deleteBucket({ nats }: ReplicatedCluster): Promise<void> {
  const client = await connect({ servers: nats.url });
  const { streams } = await jetstreamManager(client);
  await streams.delete('KV_trunkline_test').finally(() => client.close());
}

/** Counts the leases that a current node has written to the bucket. */
export async function countLeases({ nats }: ReplicatedCluster, node: string): Promise<number> {
  const client = await connect({ servers: nats.url });
  const { streams } = await jetstreamManager(client);
  const key = `$KV.trunkline_test.requires-trunkline-2.${node}`;
  const { state } = await streams.info('KV_trunkline_test', { subjects_filter: key }).finally(() => client.close());
  return state.subjects?.[key] ?? 0;
}

/** Returns the formats of the entries in the replication log, each once. */
export async function logFormats({ nats }: ReplicatedCluster): Promise<number[]> {
  const client = await connect({ servers: nats.url });
  try {
    const { streams } = await jetstreamManager(client);
    const { state } = await streams.info('trunkline_test_log');
    const formats = new Set<number>();
    for (let seq = state.first_seq; seq <= state.last_seq; seq++)
      formats.add((await streams.getMessage('trunkline_test_log', { seq }))!.data[0]!);
    return [...formats];
  } finally {
    await client.close();
  }
}

interface Upgrade {
  readonly signal: 'SIGTERM' | 'SIGKILL';
  readonly rollsBack: boolean;
}

/** Stops three replicated nodes at once while released programs use them, and starts the other version. */
export async function upgradeUnderLoad(released: Version, { signal, rollsBack }: Upgrade): Promise<number> {
  await using system = await ReplicatedCluster.create({
    services: [queue(QUEUE, { maxDeliveries: 100 }), { code: STREAM }],
  });
  const nodes = await Promise.all(NODES.map((node) => system.configure(node)));
  const addresses = nodes.map(({ address }) => address);
  const startAll = (options = {}) => Promise.all(nodes.map((node) => node.startDispatcher(options)));
  const stopAll = async () => {
    for (const { dispatcher } of nodes) dispatcher.signal(signal);
    await Promise.all(nodes.map(({ dispatcher }) => dispatcher.ended()));
  };
  const run = (...args: string[]) => promisify(execFile)(process.execPath, [released.command, ...args]);
  const backup = join(nodes[0]!.folder, 'queues.backup');
  await startAll(entryOf(released));

  await using provider = await released.publish(addresses, { ...quiet, everywhere: true });
  provider.provide(STREAM, (subscription) => {
    const timer = setInterval(() => subscription.respond('x'), 50);
    subscription.signal.addEventListener('abort', () => clearInterval(timer));
  });
  await using client = await released.subscribe(addresses, quiet);
  const streams = Array.from({ length: 12 }, (_, id) => watch(client.subscribe(STREAM, { params: { id } })));

  const [confirmed, delivered, backlog] = [new Set<number>(), new Set<number>(), [] as number[]];
  client
    .consume(QUEUE, { group: 'live' }, (message) => void delivered.add(message.json() as number))
    .on('error', () => {});
  const idle = client.consume(QUEUE, { group: 'idle' }, () => {});
  await idle.accepted();
  await idle.stop();
  await using publisher = await released.publish(addresses, quiet);
  let [next, isRunning] = [0, true];
  const load = Promise.all(
    Array.from({ length: PUBLISHERS }, async () => {
      while (isRunning) {
        const id = next++;
        await publisher.publish(QUEUE, id, { timeoutMs: 2 * LIMIT });
        confirmed.add(id);
      }
    }),
  );
  load.catch(() => {});

  const isComplete = async (address: string) => {
    const up = (await viewOf(released, address)).filter(({ state }) => state === 'up');
    return `${up.map(({ queues }) => queues).sort()}` === 'home,standby,standby';
  };
  const settle = async () => {
    for (const address of addresses) await system.until(() => isComplete(address), 'a home and two standbys');
    const target = confirmed.size + SETTLED_PUBLISHES;
    await system.until(() => confirmed.size >= target, 'publishes are confirmed');
    await flowing(streams, 'all streams deliver');
  };
  try {
    await settle();
    if (rollsBack) await run('backup', backup, '--dispatcher', addresses[0]!);
    await stopAll();
    await startAll();
    await settle();
  } finally {
    isRunning = false;
  }
  await load;
  await system.until(() => [...confirmed].every((id) => delivered.has(id)), 'every confirmed message is delivered');
  const last = client.consume(QUEUE, { group: 'idle' }, (message) => void backlog.push(message.json() as number));
  await system.until(() => backlog.length >= confirmed.size, 'the idle group gets its backlog');
  assert.deepEqual(
    backlog.sort((a, b) => a - b),
    [...confirmed].sort((a, b) => a - b),
    'each message is stored once',
  );
  if (!rollsBack) return confirmed.size;

  // The release cannot read the new formats, so the queues return to the backup.
  await last.stop();
  await stopAll();
  if (signal === 'SIGKILL') await releaseBucket(system);
  await system.onLog('DELETE');
  for (const node of NODES) rmSync(system.directory(node), { recursive: true });
  await run('restore', backup, system.directory('a'));
  for (const node of nodes) await node.startDispatcher(entryOf(released));
  for (const address of addresses) await system.until(() => isComplete(address), 'a home and two standbys');
  backlog.length = 0;
  await using reader = await released.subscribe(addresses, quiet);
  reader.consume(QUEUE, { group: 'idle' }, (message) => void backlog.push(message.json() as number));
  await system.until(() => backlog.length >= SETTLED_PUBLISHES, 'the idle group gets the backlog of the backup');
  await flowing(streams, 'all streams deliver');
  return confirmed.size;
}
