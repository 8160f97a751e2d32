// Mass expiry takes many turns of the event loop. Clients must not count or delete the expired messages meanwhile.
import { sleep } from '../../../core/waiting.js';
import type { AmqpQueue } from './amqp-queue.js';

/** Time between two checks, and the longest time that a client's method waits, in ms. */
export const EXPIRY_CHECK = 5;
const MAX_WAIT = 10_000;

/** Whether deleting the queue now could lose messages that are on their way to its dead letter exchange. */
export const isDeadLettering = ({ levels }: AmqpQueue): boolean => levels.some((level) => level.isDeadLettering);

const isExpiring = ({ levels }: AmqpQueue): boolean => levels.some((level) => level.isExpiring);

/** Returns a promise for the end of a mass expiry, or undefined if none is in progress. */
export const whenExpired = (queue: AmqpQueue): Promise<void> | undefined =>
  isExpiring(queue) ? waitWhile(queue, isExpiring) : undefined;

/** Returns a promise for the moment when all dead letters have been routed, or undefined if they have been. */
export const whenDeadLettered = (queue: AmqpQueue | undefined): Promise<void> | undefined =>
  queue !== undefined && isDeadLettering(queue) ? waitWhile(queue, isDeadLettering) : undefined;

async function waitWhile(queue: AmqpQueue, isBusy: (queue: AmqpQueue) => boolean): Promise<void> {
  const { clock, timers } = queue.host.context.queues;
  const end = clock.now() + MAX_WAIT;
  while (isBusy(queue) && clock.now() < end) await sleep(timers, EXPIRY_CHECK);
}
