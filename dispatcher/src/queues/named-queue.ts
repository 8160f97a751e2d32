import type { QueueName } from './declaration.js';
import type { Queues } from './queues.js';

export interface NamedQueue {
  readonly code: number;
  /** If false, another queue may have the code after a restart or takeover. */
  readonly durable: boolean;
}

/** Resolves an AMQP name for a client without an AMQP connection, which must not reach an exclusive queue. */
export function namedQueue(queues: Queues, { vhost, name }: QueueName): NamedQueue | undefined {
  const entry = queues.named(vhost, name);
  if (entry === undefined || entry.exclusive) return undefined;
  return { code: entry.declaration.code, durable: entry.queue.durable };
}
