import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import type { HomeStore } from '../../../dispatcher/dist/cluster/queues/replica.js';
import type { CopyLocation } from '../../../dispatcher/dist/replication/copy.js';
import type { ReplicationLog } from '../../../dispatcher/dist/replication/log.js';
import { Replica, type ReplicaOptions } from '../../../dispatcher/dist/replication/replica.js';
import { until } from '../support/wait.js';

/** Starts a replica in the test process. Its timers run a hundred times as fast as usual. */
export function startReplica(log: ReplicationLog, location: CopyLocation, more: Partial<ReplicaOptions> = {}): Replica {
  const replica = new Replica({
    node: 'a',
    log,
    location,
    pause: (ms) => sleep(ms / 100),
    now: () => 100 * performance.now(),
    patience: 6_000_000,
    logger: silentLog,
    newId: randomUUID,
    ...more,
  });
  replica.start();
  return replica;
}

/** Claims the log as soon as the replica has caught up. The returned store is not open yet. */
export async function claim(replica: Replica): Promise<HomeStore> {
  let store: HomeStore | undefined;
  const hasClaimed = async () => {
    assert.notEqual(replica.status.state, 'failed', replica.status.error);
    store = await replica.takeOver(Number.POSITIVE_INFINITY, 0);
    return store !== undefined;
  };
  await until(hasClaimed, 'the replica has claimed the log', 60_000);
  return store!;
}
