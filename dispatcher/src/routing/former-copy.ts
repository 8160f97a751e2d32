import { type Log, TrunklineError } from '@trunkline/proto';
import { POSITION_RECORD, type StoreContents } from '../queues/storage/store.js';
import type { Configuration } from './configuration.js';

/**
 * Decides whether a node that is not listed in `cluster.home` may use the store in its data directory. A former copy of
 * the replicated queues is outdated, and becomes an ordinary store only if the node itself is named as the home.
 * @param checkDeparture Rejects if the copy at the given position may lack confirmed commits.
 * @throws TrunklineError STORE_DAMAGED if the node needs a store for its own queues, but has only a former copy, or the
 * error of `checkDeparture`.
 */
export async function mayUseStore(
  contents: StoreContents,
  { cluster, queues }: Configuration,
  log: Log,
  checkDeparture?: (position: Uint8Array) => Promise<void>,
): Promise<boolean> {
  if (cluster === undefined) return true;
  const records = contents.recordSet?.().take(POSITION_RECORD) ?? contents.records;
  const position = new Map(records).get(POSITION_RECORD);
  if (position === undefined) return true;
  if (cluster.homes === undefined && cluster.home === cluster.node) {
    await checkDeparture?.(position);
    return true;
  }
  const found = 'the data directory contains a copy of replicated queues, but "cluster.home" does not name this node';
  const remedy = 'empty the data directory, or list the node again';
  if (queues.some(({ home, options }) => home === cluster.node && options.storage === 'disk'))
    throw new TrunklineError('STORE_DAMAGED', `${found}: ${remedy}`);
  log.warn({ remedy }, `${found}: ignoring the data directory`);
  return false;
}
