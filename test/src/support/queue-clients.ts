import type { Provider } from '@trunkline/publisher/core';
import type { ConsumeOptions, QueueMessage } from '@trunkline/subscriber/core';
import { QUEUE, settled, stored } from './memory-queue-system.js';
import type { MemorySystem } from './memory-system.js';

export { QUEUE, settled, startQueueSystem, stored, texts } from './memory-queue-system.js';

/** Publishes the messages `1` to `count` and waits until they are stored. */
export async function items(system: MemorySystem, provider: Provider, count: number): Promise<void> {
  await settled(
    system,
    provider.publishMany(
      QUEUE,
      Array.from({ length: count }, (_, index) => ({ body: `${index + 1}` })),
    ),
  );
}

/** Starts a consumer with manual acknowledgements on a separate connection. */
export async function member(system: MemorySystem, options: Partial<ConsumeOptions> = {}) {
  const client = system.client();
  const got: QueueMessage[] = [];
  const consumption = client.consume(
    QUEUE,
    { group: 'g', ack: 'manual', ...options },
    (message) => void got.push(message),
  );
  await stored(system);
  return { client, consumption, got, kill: () => system.kill(client.connection) };
}

export const numbers = (got: readonly QueueMessage[]): number[] => got.map((message) => Number(message.text()));
