import type { QueueEntry } from '../queues/index.js';
import type { AdminContext } from './context.js';

/** Returns the local queues in which dead letters are parked, whether they come from native or from AMQP queues. */
export function deadLetterQueues({ queues, broker }: AdminContext): Set<QueueEntry> {
  const codes = new Set(broker?.deadLetterCodes?.());
  for (const { declaration } of queues.all()) codes.add(declaration.options.deadLetter);
  return new Set([...codes].flatMap((code) => queues.entry(code) ?? []));
}
