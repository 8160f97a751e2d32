import type { Queue } from '../../../queues/index.js';
import type { QueueArguments } from './queue-arguments.js';

/**
 * Returns the queue engine's options for a queue's arguments, where 0 means no limit. An `x-message-ttl` of 0 becomes
 * 1 ms, which the queue's consumer group treats as expiry on arrival.
 */
export function engineOptions({ messageTtl, deliveryLimit }: QueueArguments) {
  return {
    messageTtl: messageTtl === undefined ? 0 : Math.max(1, messageTtl),
    maxDeliveries: Number.isFinite(deliveryLimit) ? deliveryLimit + 1 : 0,
  };
}

/** Updates a queue's options. The store has those of its declaration, which a policy may have changed since. */
export function applyEngineOptions(queue: Queue, args: QueueArguments): void {
  const { messageTtl, maxDeliveries } = engineOptions(args);
  const { options } = queue;
  if (options.messageTtl === messageTtl && options.maxDeliveries === maxDeliveries) return;
  queue.reconfigure({ ...options, messageTtl, maxDeliveries });
}
