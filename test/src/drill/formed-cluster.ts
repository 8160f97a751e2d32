// A program that exits once a new cluster has formed. Arguments: a NATS server, a service code and the nodes.
// No admin view shows which codes a lease advertises, so it reads the leases.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { spans, WHOLE_SHARE } from '../../../dispatcher/dist/cluster/membership/owner-table.js';
import { LEASE_KEY } from '../../../dispatcher/dist/cluster/nats/lease-bucket.js';
import type { Lease } from '../../../dispatcher/dist/cluster/ports.js';
import { NATS_LOGIN } from '../support/nats-server.js';
import { until } from '../support/wait.js';

const LIMIT_MS = 60_000;
const [server, code, ...nodes] = process.argv.slice(2) as [string, string, ...string[]];
const connection = await connect({ servers: server, ...NATS_LOGIN });
const { streams } = await jetstreamManager(connection);

async function isFullMember(node: string): Promise<boolean> {
  const read = (key: string) =>
    streams.getMessage('KV_trunkline_drill', { last_by_subj: `$KV.trunkline_drill.${key}` });
  // Before the upgrade, the key is the name of the node.
  const entry = (await read(LEASE_KEY + node)) ?? (await read(node));
  if (!entry?.data.length) return false;
  const { share, codes } = entry.json<Lease>();
  return share === WHOLE_SHARE && spans(codes, Number(code));
}

for (const node of nodes) await until(() => isFullMember(node), `${node} has its share of service ${code}`, LIMIT_MS);
await connection.close();
