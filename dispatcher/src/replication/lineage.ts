// A sequence number alone does not tie a copy to a log, because a log can be replaced, rolled back or purged.

import { TrunklineError } from '@trunkline/proto/errors';
import { continues, damaged, type Entry, type Position } from './entry.js';
import type { LogState } from './log.js';

/** The remedy if the copies have data that the log lacks. */
export const RECOVERY = 'move the newest copy into a new log (see "Recovering from a lost log" in the manual)';

/** Each cluster name has a log of its own, and a copy does not record the name. */
export const IF_RENAMED =
  'if "cluster.name" has changed, restore it, because the copy belongs to the log of the previous name';

/** The error of a copy that has entries in whose place the log has others. */
export class Diverged extends TrunklineError {
  constructor(entry: number, { sequence }: Position) {
    const found = `entry ${entry} of the log does not continue this node's copy, which ends at ${sequence}`;
    super('STORE_DAMAGED', `${found}: back up this node, then empty its data directory or ${RECOVERY}`);
  }
}

/**
 * Whether an entry is the one at a position, or directly follows it. Checksums are chained from the first claim, which
 * contains the log's ID, so either proves that the log has the position's whole history.
 */
export function proves(entry: Entry, at: Position): boolean {
  return entry.sequence === at.sequence ? entry.sum === at.sum : continues(at, entry);
}

/** @throws TrunklineError STORE_DAMAGED if the position belongs to a log with another ID. */
export function checkLogId(id: string, { log, sequence }: Position): void {
  if (log === '' || log === id) return;
  const found = sequence === 0 ? 'a store of its own' : 'a copy of another log';
  const remedy =
    sequence === 0
      ? 'empty the data directory to use the log, or delete the stream to move this store in. Either step deletes the messages of one store, so back up or drain that store first'
      : `${IF_RENAMED}; otherwise empty the data directory to use the log`;
  throw damaged(`the data directory contains ${found}, but the log already holds a different store: ${remedy}`);
}

/** Whether entries may have been deleted from the log at or after a sequence. */
export function hasDeletionsFrom({ first, last, entries }: LogState, sequence: number): boolean {
  return first > Math.max(1, sequence) || entries < last - Math.max(1, first) + 1;
}
