import type { Log } from '@trunkline/proto';
import { TrunklineError } from '@trunkline/proto/errors';
import { BucketVisit } from '../cluster/nats/bucket-visit.js';
import { NatsConnection } from '../cluster/nats/connection.js';
import type { ClusterDefinition } from '../routing/configuration.js';
import { advance, continues, decodeJson, Kind, type Position } from './entry.js';
import { JetStreamLog } from './jetstream-log.js';
import { LogUnavailable, type ReplicationLog } from './log.js';
import { readChain } from './log-reader.js';
import { retryWhileUnavailable } from './retry.js';

const PROCEDURE =
  'restore the list, and follow "Moving the store out" in the manual: stop the standbys, then the home, and name the last home';
const OVERRIDE = 'To use this copy as it is and give up the log, start the node once without the "cluster" section';

/**
 * Checks that a copy may become an ordinary store, which cannot be undone. No other node may be able to extend the log,
 * and the copy must have every commit of the log.
 * @param record The copy's position, as stored.
 * @throws TrunklineError CONFIG_INVALID if confirmed messages could be lost, or DISCONNECTED if NATS cannot tell.
 */
export async function checkDeparture(cluster: ClusterDefinition, record: Uint8Array, logger: Log): Promise<void> {
  const position = decodeJson<Position>(record);
  // The store was never moved in.
  if (position.importing && position.sequence === 0) return;
  const refusal = `"cluster.home" takes the copy at node ${cluster.node} out of replication, but`;
  const connection = new NatsConnection({ ...cluster, purpose: 'log' }, cluster.name, cluster.node, logger);
  // With one replica as the minimum, reading the log never changes its configuration.
  const log = new JetStreamLog(connection, { ...cluster, replicas: 1 }, logger);
  try {
    const obstacle = await retryWhileUnavailable(cluster.lease, () => findObstacle(cluster, log, position));
    if (obstacle !== undefined)
      throw new TrunklineError('CONFIG_INVALID', `${refusal} ${obstacle}: ${PROCEDURE}. ${OVERRIDE}`);
  } catch (error) {
    if (!(error instanceof LogUnavailable)) throw error;
    const message = `${refusal} it may be outdated, and ${error.message}. Start the node again when NATS is reachable`;
    throw new TrunklineError('DISCONNECTED', `${message}. ${OVERRIDE}`, { retryable: true });
  } finally {
    await connection.close();
  }
}

async function findObstacle(
  cluster: ClusterDefinition,
  log: ReplicationLog,
  position: Position,
): Promise<string | undefined> {
  if ((await log.state()) === undefined) return undefined;
  const running = await runningCopies(cluster);
  if (running.length > 0) return `other nodes still replicate the queues (${running.join(', ')})`;
  if (await hasAllCommits(log, position)) return undefined;
  return `the log has newer entries than the copy, which ends at entry ${position.sequence}`;
}

/** Describes the other running nodes with a copy. A standby counts too, because it is about to take over. */
async function runningCopies(cluster: ClusterDefinition): Promise<string[]> {
  const visit = new BucketVisit(cluster);
  try {
    await visit.load().catch((error: Error) => Promise.reject(new LogUnavailable(error.message)));
    const leases = await visit.running(({ node, replica }) => node !== cluster.node && replica !== undefined);
    return leases.map(({ node, replica }) => `${node}: ${replica!.state}`).sort();
  } finally {
    await visit.close();
  }
}

async function hasAllCommits(log: ReplicationLog, position: Position): Promise<boolean> {
  const { first = 0, last = 0 } = (await log.state()) ?? {};
  if (last <= position.sequence) return true;
  if (first > position.sequence + 1) return false;
  let at = position;
  for await (const entry of readChain(log, position.sequence + 1)) {
    if (entry.kind === Kind.COMMIT || !continues(at, entry)) return false;
    at = advance(at, entry);
  }
  return true;
}
