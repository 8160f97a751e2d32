import type { QueueEntry } from '../queues/index.js';
import type { AdminContext } from './context.js';

/** Returns this node's dead letter queues, both native and AMQP. */
export function deadLetterQueues({ queues, broker }: AdminContext): Set<QueueEntry> {
  const codes = new Set(broker?.deadLetterCodes?.());
  for (const { declaration } of queues.all()) codes.add(declaration.options.deadLetter);
  return new Set([...codes].flatMap((code) => queues.entry(code) ?? []));
}
