import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Log } from '@trunkline/proto';
import { NatsConnection } from '../cluster/nats/connection.js';
import type { QueueReplica } from '../cluster/queues/replica.js';
import type { ClusterDefinition } from '../routing/configuration.js';
import { CopyDirectory } from './copy-directory.js';
import { JetStreamLog } from './jetstream-log.js';
import { LogUnavailable } from './log.js';
import { Replica } from './replica.js';
import { retryWhileUnavailable } from './retry.js';

export interface Replication {
  readonly replica: QueueReplica;
  /** Closes the copy and the NATS connection. Call it after the dispatcher has stopped. */
  close(): Promise<void>;
}

/**
 * Opens this node's copy of the replicated store, and starts following the log in the background.
 * @throws TrunklineError STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED.
 */
export async function openReplication(
  cluster: ClusterDefinition,
  directory: string,
  logger: Log,
): Promise<Replication> {
  // The log has a connection of its own, so that leases and responses never wait behind large entries.
  const connection = new NatsConnection({ ...cluster, purpose: 'log' }, cluster.name, cluster.node, logger);
  const closing = new AbortController();
  const replica = new Replica({
    node: cluster.node,
    log: new JetStreamLog(connection, cluster, logger),
    location: new CopyDirectory(directory),
    pause: (ms) => sleep(ms, undefined, { signal: closing.signal }).catch(() => undefined),
    now: () => performance.now(),
    patience: cluster.lease,
    logger,
    confirmAfter: cluster.confirmAfter,
    newId: () => randomBytes(8).toString('hex'),
  });
  const close = async () => {
    const closed = replica.close();
    closing.abort();
    await connection.close();
    await closed;
  };
  try {
    await replica.open();
    if (replica.status.importing) await checkImport(replica, cluster.lease);
  } catch (error) {
    await close();
    throw error;
  }
  replica.start();
  return { replica, close };
}

/** Fails the startup if the store cannot be moved in. If NATS is down, the node starts and reports the conflict later. */
async function checkImport(replica: Replica, timeout: number): Promise<void> {
  try {
    await retryWhileUnavailable(timeout, () => replica.checkImport());
  } catch (error) {
    if (!(error instanceof LogUnavailable)) throw error;
  }
}
