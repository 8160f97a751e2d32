// Tells the dispatcher which body a sender conforms to, so that it need not inspect the messages (PROTOCOL.md §51).
import { bodyIdOf } from '@trunkline/proto/internal';
import { jsonSchemaOf, withoutDefaults } from './json-schema.js';
import type { Service } from './service.js';

const ids = new WeakMap<Service, number>();

/** Returns the ID of the service's exported body, or 0 if the output of its schema can have undeclared fields. */
export function bodyIdFor(service: Service): number {
  if (!ids.has(service)) ids.set(service, identify(service));
  return ids.get(service)!;
}

function identify({ body }: Service): number {
  if (body === undefined) return bodyIdOf(false);
  try {
    const schema = withoutDefaults(jsonSchemaOf(body, 'output'), 'body', []);
    // Valibot removes unknown fields, although its JSON Schema does not say so.
    return body['~standard'].vendor === 'valibot' || isExhaustive(schema) ? bodyIdOf(schema) : 0;
  } catch {
    // The dispatcher has no JSON Schema of this body either.
    return 0;
  }
}

/** Whether every object and tuple of an output schema states what else it can hold. */
function isExhaustive(schema: unknown): boolean {
  if (typeof schema !== 'object' || schema === null) return true;
  const { type, properties, patternProperties, additionalProperties, prefixItems, items } = schema as never;
  if (type === 'object' && (properties ?? patternProperties) && additionalProperties === undefined) return false;
  if (type === 'array' && prefixItems && items === undefined) return false;
  return Object.values(schema).every(isExhaustive);
}
