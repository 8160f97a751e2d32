// Inspects and edits a cluster in which nodes of a release and of the current build use one NATS server.
import { pathToFileURL } from 'node:url';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { CopyRow, ReplicatedCluster } from '../replication/replicated-cluster.js';
import { quiet } from '../support/in-process-daemon.js';
import { LIMIT } from '../support/process-cluster.js';
import type { Version } from './versions.js';

export const QUEUE = 41;
export const STREAM = 2;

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
