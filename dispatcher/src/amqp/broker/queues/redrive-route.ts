import { encodeMeta, OFFSET, readU32 } from '@trunkline/proto/internal';
import {
  AMQP_GROUP,
  type Confirm,
  isAmqpForm,
  NOT_DEAD,
  type PublishRefusal,
  REDRIVEN,
  type RedriveDestination,
  type RedriveRoute,
} from '../../../queues/index.js';
import { CONTENT, encodeHeader } from '../../codec/content.js';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable, type FieldValue } from '../../codec/table.js';
import { readProperties } from '../format/native-form.js';
import { tableOf } from '../format/plain-table.js';
import { StoredMessages } from '../format/stored-content.js';
import { encodeNames, encodeStored, type StoredForm } from '../format/stored-form.js';
import type { AmqpQueue } from './amqp-queue.js';

const FOR_AMQP_GROUP = encodeMeta({ attrs: { redriveGroup: AMQP_GROUP } });
const FULL: PublishRefusal = { code: 'QUEUE_FULL', message: 'the queue has reached its length limit', retryable: true };

/**
 * Routes a dead letter to the queue that the newest entry of its `x-death` header names. The message bypasses the
 * exchanges, so that the other queues that received the original do not get it again.
 */
export function amqpRoute(
  deadLetters: AmqpQueue,
  bytes: Uint8Array,
  at: number,
  keepXDeath = false,
): RedriveRoute | string {
  const content = new StoredMessages().begin(bytes, at, at + readU32(bytes, at));
  content.next();
  const properties = readProperties(content);
  const { headers: stored = EMPTY_TABLE, priority = 0 } = properties;
  const headers = isAmqpForm(bytes, at) ? withoutRedriveGroup(stored) : fromAttributes(stored);
  const [death] = deathsOf(headers);
  const name = textOf(death?.get('queue'));
  if (death === undefined || name === undefined || name === deadLetters.name) return NOT_DEAD;
  const origin = deadLetters.host.queues.get(name);
  const level = origin?.levels.at(-1);
  if (origin === undefined || level === undefined)
    return `the AMQP queue ${JSON.stringify(name.slice(0, 255))} does not exist`;
  const { code, queue } = level;
  const obstacle = () => (queue.groups.has(AMQP_GROUP) ? undefined : `queue ${code} has no group "${AMQP_GROUP}"`);
  const before = keepXDeath ? headers : beforeDeathIn(name, headers);
  const send = (confirm: Confirm) => {
    const size = content.bodyEnd - content.bodyStart;
    publish(origin, { size, priority }, confirm, () => {
      const header = before === stored ? undefined : encodeHeader({ ...properties, headers: before }, size);
      const message = copyOf(content, FOR_AMQP_GROUP, namesBefore(death, content), header);
      message[OFFSET.flags] = message[OFFSET.flags]! | REDRIVEN;
      return message;
    });
  };
  const hadExpired = textOf(death.get('reason')) === 'expired';
  return { code, group: AMQP_GROUP, hadExpired, editsXDeath: before !== headers, obstacle, send };
}

/**
 * A message arrives with the exchange and routing key that it had in this queue, or else through the default exchange.
 * Workers republish retries with these names, which therefore must not lead to the dead letter queue.
 */
export function amqpDestination(queue: AmqpQueue): RedriveDestination {
  const send = (message: Uint8Array, confirm: Confirm) => {
    const content = new StoredMessages().begin(message, 0, message.length);
    content.next();
    const { headers = EMPTY_TABLE, priority = 0 } = readProperties(content);
    publish(queue, { size: content.bodyEnd - content.bodyStart, priority }, confirm, () => {
      if (!isAmqpForm(message, 0)) return message;
      const death = deathsOf(headers).find((each) => textOf(each.get('queue')) === queue.name);
      return copyOf(
        content,
        encodeMeta({}),
        death === undefined ? encodeNames('', queue.name) : namesBefore(death, content),
      );
    });
  };
  return { code: queue.levels.at(-1)!.code, vhost: queue.host.name, send };
}

function publish(
  queue: AmqpQueue,
  { size, priority }: { readonly size: number; readonly priority: number },
  confirm: Confirm,
  encode: () => Uint8Array,
): void {
  if (wouldDrop(queue, size)) {
    confirm.refused(0, 1, FULL);
    return;
  }
  try {
    const buffer = encode();
    queue.publish({ buffer, start: 0, end: buffer.length, count: 1, number: 0, priority }, confirm);
  } catch (error) {
    if (!(error instanceof AmqpError)) throw error;
    confirm.refused(0, 1, { code: 'REFUSED', message: error.message, retryable: false });
  }
}

/** Whether another message could make a `drop-head` queue drop one. */
function wouldDrop({ args, levels, messageCount, bufferedCount }: AmqpQueue, size: number): boolean {
  const { overflow, maxLength = Number.POSITIVE_INFINITY, maxLengthBytes } = args;
  if (overflow !== 'drop-head') return false;
  if (messageCount + bufferedCount >= maxLength) return true;
  if (maxLengthBytes === undefined) return false;
  // Buffered messages count with their headers. The redrive tries again once they are stored.
  return (
    levels.reduce((sum, { readyBytes, queue }) => sum + readyBytes + queue.publishBuffer.bytes, size) > maxLengthBytes
  );
}

function deathsOf(headers: FieldTable): FieldTable[] {
  const deaths = headers.get('x-death');
  return deaths?.type === 'A' ? deaths.value.flatMap((entry) => (entry.type === 'F' ? [entry.value] : [])) : [];
}

/** Removes the header that a redrive from a native dead letter queue has added. */
function withoutRedriveGroup(headers: FieldTable): FieldTable {
  return headers.has('redriveGroup') ? new Map([...headers].filter(([name]) => name !== 'redriveGroup')) : headers;
}

/** Restores the headers of a message in the native format, whose `x-death` attribute is JSON text. */
function fromAttributes(converted: FieldTable): FieldTable {
  const headers = new Map(converted);
  headers.delete('redriveGroup');
  try {
    const deaths: unknown = JSON.parse(textOf(converted.get('x-death')) ?? '');
    return new Map([...headers, ...tableOf({ 'x-death': deaths })]);
  } catch {
    return headers;
  }
}

/**
 * If a message reached a queue as a dead letter, removes that queue's entries from `x-death`, so that the newest entry
 * names the queue before it again. Otherwise the headers stay as they are.
 */
function beforeDeathIn(queue: string, headers: FieldTable): FieldTable {
  const earlier = deathsOf(headers).filter((death) => textOf(death.get('queue')) !== queue);
  if (earlier.length === 0) return headers;
  const result = new Map(headers);
  result.set('x-death', { type: 'A', value: earlier.map((value) => ({ type: 'F', value })) });
  for (const name of ['reason', 'queue', 'exchange']) {
    const value = earlier[0]!.get(name);
    if (value !== undefined) result.set(`x-last-death-${name}`, value);
  }
  return result;
}

/** Encodes the exchange and routing key that a message had before it was dead-lettered. */
function namesBefore(death: FieldTable, content: StoredForm): Uint8Array {
  const exchange = textOf(death.get('exchange')) ?? content.exchange;
  return encodeNames(exchange, textOf(firstOf(death.get('routing-keys'))) ?? content.routingKey);
}

function copyOf(content: StoredForm, meta: Uint8Array, names: Uint8Array, changedHeader?: Uint8Array): Uint8Array {
  const { bytes, propertiesStart, bodyStart, bodyEnd } = content;
  const header = changedHeader ?? bytes.subarray(propertiesStart - CONTENT.flags, bodyStart);
  return encodeStored({ meta, names, header, body: bytes.subarray(bodyStart, bodyEnd) });
}

function firstOf(field: FieldValue | undefined): FieldValue | undefined {
  return field?.type === 'A' ? field.value[0] : undefined;
}

function textOf(field: FieldValue | undefined): string | undefined {
  return typeof field?.value === 'string' ? field.value : undefined;
}
