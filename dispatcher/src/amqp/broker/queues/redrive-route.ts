import { encodeMeta, OFFSET } from '@trunkline/proto';
import { AMQP_GROUP, type Confirm, NOT_DEAD, REDRIVEN, type RedriveRoute } from '../../../queues/index.js';
import { CONTENT } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import type { FieldTable, FieldValue } from '../../codec/table.js';
import { readProperties } from '../format/native-form.js';
import { encodeNames, encodeStored, StoredForm } from '../format/stored-form.js';
import type { AmqpQueue } from './amqp-queue.js';

const FOR_AMQP_GROUP = encodeMeta({ attrs: { redriveGroup: AMQP_GROUP } });

/**
 * Routes a dead letter to the queue that the newest entry of its `x-death` header names. The message bypasses the
 * exchanges, so that the other queues that received the original do not get it again.
 */
export function amqpRoute(deadLetters: AmqpQueue, bytes: Uint8Array, at: number): RedriveRoute | string {
  const content = new StoredForm();
  content.read(bytes, at);
  const { headers, priority = 0 } = readProperties(content);
  const entry = firstOf(headers?.get('x-death'));
  const name = entry?.type === 'F' ? textOf(entry.value.get('queue')) : undefined;
  if (entry?.type !== 'F' || name === undefined || name === deadLetters.name) return NOT_DEAD;
  const origin = deadLetters.host.queues.get(name);
  const code = origin?.levels.at(-1)?.code;
  if (origin === undefined || code === undefined)
    return `the AMQP queue ${JSON.stringify(name.slice(0, 255))} does not exist`;
  const send = (confirm: Confirm) => {
    try {
      const buffer = restored(content, entry.value);
      origin.publish(
        { buffer, start: 0, end: buffer.length, count: 1, number: 0, priority, isRedriven: true },
        confirm,
      );
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      confirm.refused(0, 1, { code: 'REFUSED', message: error.message, retryable: false });
    }
  };
  return { code, group: AMQP_GROUP, send };
}

/** Copies a dead letter with its original exchange and routing key. The properties, including `x-death`, are unchanged. */
function restored(content: StoredForm, death: FieldTable): Uint8Array {
  const { bytes, propertiesStart, bodyStart, bodyEnd } = content;
  const exchange = textOf(death.get('exchange')) ?? content.exchange;
  const routingKey = textOf(firstOf(death.get('routing-keys'))) ?? content.routingKey;
  const header = bytes.subarray(propertiesStart - CONTENT.flags, bodyStart);
  const body = bytes.subarray(bodyStart, bodyEnd);
  const message = encodeStored({ meta: FOR_AMQP_GROUP, names: encodeNames(exchange, routingKey), header, body });
  message[OFFSET.flags] = message[OFFSET.flags]! | REDRIVEN;
  return message;
}

function firstOf(field: FieldValue | undefined): FieldValue | undefined {
  return field?.type === 'A' ? field.value[0] : undefined;
}

function textOf(field: FieldValue | undefined): string | undefined {
  return typeof field?.value === 'string' ? field.value : undefined;
}
