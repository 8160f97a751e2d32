import { TrunklineError } from '@trunkline/proto';
import type { Queue } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import type { Fields } from '../input.js';

export function queueOf({ queues }: AdminContext, fields: Fields): Queue {
  const queue = queues.stored(fields.code as number)?.queue;
  if (queue === undefined) throw new TrunklineError('UNKNOWN_SERVICE', `no queue has the code ${String(fields.code)}`);
  return queue;
}

/**
 * Returns the queue and, for an AMQP queue, the queues of its higher priorities. The lowest priority comes first, because
 * emptying a higher one would start its deliveries.
 */
export function prioritiesOf(dispatcher: AdminContext, fields: Fields): Queue[] {
  const codes = dispatcher.broker?.priorityCodes?.(fields.code as number) ?? [];
  return [queueOf(dispatcher, fields), ...codes.toReversed().flatMap((code) => dispatcher.queues.find(code) ?? [])];
}
