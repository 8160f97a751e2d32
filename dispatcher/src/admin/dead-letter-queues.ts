import { deadLetterCodeOf } from '../options/dead-letter-codes.js';
import type { Queue, QueueEntry } from '../queues/index.js';
import type { AdminContext } from './context.js';

/** Returns this node's dead letter queues, whether named, automatic or AMQP. */
export function deadLetterQueues({ queues, broker }: AdminContext): Set<QueueEntry> {
  const codes = new Set(broker?.deadLetterCodes?.());
  for (const { declaration } of queues.all())
    codes.add(declaration.by === 'dispatcher' ? declaration.code : deadLetterCodeOf(declaration.options));
  return new Set([...codes].flatMap((code) => queues.entry(code) ?? []));
}

/** Counts the dead letters that the slowest group has not finished, without those that only `retain` keeps. */
export function waitingDeadLetters({ depth, groups }: Queue): number {
  if (groups.size === 0) return depth;
  let count = 0;
  for (const group of groups.values()) count = Math.max(count, group.waitingCount + group.inFlightCount);
  return Math.min(depth, count);
}
