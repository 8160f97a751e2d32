import { AmqpError } from '../../codec/reply.js';
import { type FieldTable, type FieldValue, MAX_DEPTH } from '../../codec/table.js';
import { canonicalText } from '../../codec/text.js';
import { shortString } from '../names.js';

/** Converts an AMQP field table to a JSON-compatible object. Bigints and byte arrays become strings. */
export function plainTable(table: FieldTable): Record<string, unknown> {
  const object: Record<string, unknown> = Object.create(null);
  for (const [name, value] of table) object[name] = plainValue(value);
  return object;
}

export function plainValue(field: FieldValue): unknown {
  switch (field.type) {
    case 'F':
      return plainTable(field.value);
    case 'A':
      return field.value.map(plainValue);
    case 'V':
      return null;
    case 'D':
      return field.value.value / 10 ** field.value.scale;
    default:
      return typeof field.value === 'bigint' || field.value instanceof Uint8Array ? String(field.value) : field.value;
  }
}

/**
 * Converts a parsed JSON object to an AMQP field table, using the same field types as RabbitMQ.
 * @throws AmqpError PRECONDITION_FAILED if the table could not be encoded and decoded again.
 */
export function tableOf(object: object, depth = 0): FieldTable {
  const fields = Object.entries(object);
  return new Map(
    fields.map(([name, value]) => [shortString(name, 'an argument or header name'), fieldOf(value, depth)]),
  );
}

function fieldOf(value: unknown, depth: number): FieldValue {
  switch (typeof value) {
    case 'string':
      return { type: 'S', value: canonicalText(value) };
    case 'boolean':
      return { type: 't', value };
    case 'number':
      return Number.isSafeInteger(value) ? { type: 'l', value } : { type: 'd', value };
    case 'bigint':
      return BigInt.asIntN(64, value) === value ? { type: 'l', value } : { type: 'd', value: Number(value) };
    case 'object':
      if (value === null) break;
      if (depth === MAX_DEPTH) {
        throw new AmqpError('PRECONDITION_FAILED', `tables must not be nested more than ${MAX_DEPTH} levels deep`);
      }
      if (Array.isArray(value)) return { type: 'A', value: value.map((item) => fieldOf(item, depth + 1)) };
      return { type: 'F', value: tableOf(value, depth + 1) };
    default:
  }
  return { type: 'V', value: undefined };
}
