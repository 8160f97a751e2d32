import type { FieldTable, FieldValue } from '../../codec/table.js';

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

/** Converts a parsed JSON object to an AMQP field table, using the same field types as RabbitMQ. */
export function tableOf(object: object): FieldTable {
  return new Map(Object.entries(object).map(([name, value]) => [name, fieldOf(value)]));
}

function fieldOf(value: unknown): FieldValue {
  switch (typeof value) {
    case 'string':
      return { type: 'S', value };
    case 'boolean':
      return { type: 't', value };
    case 'number':
      return Number.isSafeInteger(value) ? { type: 'l', value } : { type: 'd', value };
    case 'bigint':
      return { type: 'l', value };
    case 'object':
      if (value === null) break;
      return Array.isArray(value) ? { type: 'A', value: value.map(fieldOf) } : { type: 'F', value: tableOf(value) };
    default:
  }
  return { type: 'V', value: undefined };
}
