import { encodeMeta } from '@trunkline/proto';
import type { Confirm, PublishRefusal } from '../../queues/index.js';
import { type ContentProperties, encodeHeader } from '../codec/content.js';
import { AmqpError } from '../codec/reply.js';
import { EMPTY_TABLE } from '../codec/table.js';
import { encodeNames, encodeStored } from './format/stored-form.js';
import { fanOut } from './publish/publish-scheduler.js';
import type { AmqpQueue } from './queues/amqp-queue.js';
import type { VirtualHost } from './virtual-host.js';

/**
 * Publishes one message without a channel, for admin and management requests. Resolves with the destination queues once
 * all of them have stored the message.
 * @throws AmqpError NOT_FOUND, or RESOURCE_ERROR if a queue rejects the message.
 */
export async function publishOne(
  host: VirtualHost,
  exchange: string,
  routingKey: string,
  properties: ContentProperties,
  body: Uint8Array,
): Promise<readonly AmqpQueue[]> {
  const { queues } = host.router.find(host.exchange(exchange), routingKey, properties.headers ?? EMPTY_TABLE);
  if (queues.length === 0) return queues;
  const { expiration, priority = 0 } = properties;
  const ttlMs = expiration === undefined ? undefined : timeOf(expiration);
  const meta = ttlMs === undefined ? new Uint8Array(0) : encodeMeta({ ttlMs });
  const names = encodeNames(exchange, routingKey);
  const buffer = encodeStored({ meta, names, header: encodeHeader(properties, body.length), body });
  const messages = { buffer, start: 0, end: buffer.length, count: 1, number: 0, priority };
  await new Promise<void>((resolve, reject) => {
    const outcome: Confirm = {
      stored: () => resolve(),
      refused: (_number, _count, { message }: PublishRefusal) => reject(new AmqpError('RESOURCE_ERROR', message)),
    };
    fanOut(queues, messages, outcome);
  });
  return queues;
}

/**
 * Parses the `expiration` property. A value of 0 becomes 1 ms, so that a waiting consumer still receives the message.
 * @throws AmqpError PRECONDITION_FAILED
 */
function timeOf(expiration: string): number {
  if (/^\d{1,15}$/.test(expiration)) return Math.max(1, Number(expiration));
  throw new AmqpError('PRECONDITION_FAILED', `invalid expiration '${expiration}'`);
}
