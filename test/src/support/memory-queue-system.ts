import type { Consumer, QueueMessage } from '@trunkline/subscriber/core';
import { MemorySystem } from './memory-system.js';
import { QUICK_RETRY } from './quick-retry.js';

export const QUEUE = 4001;
export const DEAD = 4002;

/**
 * Starts an in-memory system with a queue on a simulated disk and a dead letter queue in memory. The queue retries
 * quickly, unless `options` has a `retry`. Pass `retry: {}` for the default policy.
 */
export async function startQueueSystem(options: object = {}, services: object[] = []): Promise<MemorySystem> {
  return MemorySystem.start(
    [
      { code: QUEUE, kind: 'queue', retry: QUICK_RETRY, ...options },
      { code: DEAD, kind: 'queue', storage: 'memory' },
      ...services,
    ],
    { dataDirectory: '/data' },
  );
}

/** Advances the virtual clock until pending disk operations have completed. */
export async function stored(system: MemorySystem): Promise<void> {
  for (let round = 0; round < 8; round++) await system.advance(3);
}

/** Awaits a promise that depends on the simulated disk, advancing the virtual clock meanwhile. */
export async function settled<T>(system: MemorySystem, promise: Promise<T>): Promise<T> {
  const guarded = promise.then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  );
  await stored(system);
  const result = await guarded;
  if ('error' in result) throw result.error;
  return result.value;
}

export function texts(messages: readonly QueueMessage[]): string[] {
  return messages.map((message) => `${message.text()}${message.redelivered ? `:${message.deliveries}` : ''}`);
}

/** Records a consumer's state, gap, end and error events as strings. */
export function events(consumer: Consumer): string[] {
  const lines: string[] = [];
  consumer.on('state', (state) => lines.push(state));
  consumer.on('gap', ({ count, reason }) => lines.push(`gap ${count} ${reason}`));
  consumer.on('end', ({ code }) => lines.push(`end ${code}`));
  consumer.on('error', ({ code }) => lines.push(`error ${code}`));
  return lines;
}
