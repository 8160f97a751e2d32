// The migration of a queue's record to store format 5. Each record has a version of its own, because the format of the
// database does not tell who wrote a record: a standby's copy receives the records of the log unchanged.

import type { QueueSettings } from '../../options/tables/queues.js';
import type { DeclaredBy, QueueName, QueueState } from '../declaration.js';

/** Version of a queue's record. Store formats 1 to 4 have version 1. */
export const RECORD_VERSION = 2;

/** A queue's record, as it is stored in JSON. */
export interface QueueRecord extends Omit<QueueState, 'removed'>, Partial<Pick<QueueState, 'removed'>> {
  readonly version: number;
  readonly code: number;
  readonly name: string;
  readonly amqp?: QueueName;
  readonly by: DeclaredBy;
  readonly options: QueueSettings;
}

/**
 * Converts a record of version 1 so that it keeps its meaning. The result is stored before the queue's next message.
 * @param last The queue's last sequence number, which can be above the one in the record.
 */
export function upgradeRecord(record: QueueRecord, last: number): QueueRecord {
  return { ...record, last };
}
