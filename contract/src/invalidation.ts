// Prepares the params of `invalidate`, which are some of the schema's output.
import { jsonSchemaOf, withoutDefaults } from './json-schema.js';
import type { Schema } from './schema.js';
import type { Service } from './service.js';
import { isPromise } from './validation.js';

const transforming = new WeakMap<Schema, boolean>();

function fieldsOf(schema: Schema, side: 'input' | 'output'): string {
  return JSON.stringify((withoutDefaults(jsonSchemaOf(schema, side), '', []) as { properties?: unknown }).properties);
}

/** Whether the output may have other names or types than the input, which is all that a dispatcher can check. */
export function isTransformed({ params }: Service): boolean {
  if (params === undefined) return false;
  if (!transforming.has(params)) {
    try {
      transforming.set(params, fieldsOf(params, 'input') !== fieldsOf(params, 'output'));
    } catch {
      // A library cannot describe the output of an arbitrary function.
      transforming.set(params, true);
    }
  }
  return transforming.get(params)!;
}

/** Returns the given params as the schema parses them, if it accepts them as a request and changes one of them. */
export function parsedForm({ params: schema, perUser }: Service, given: unknown): object | undefined {
  if (schema === undefined || typeof given !== 'object' || given === null) return undefined;
  const { user, ...others } = given as { user?: unknown };
  const fields: Record<string, unknown> = perUser ? others : { ...given };
  const result = schema['~standard'].validate(fields);
  if (isPromise(result)) result.then(undefined, () => {});
  const output = Object((result as { value?: unknown }).value) as Record<string, unknown>;
  const isChanged = ([name, value]: [string, unknown]) =>
    typeof value === 'string' && typeof output[name] === 'string' && output[name] !== value;
  const changed = Object.entries(fields).filter(isChanged);
  if (changed.length === 0) return undefined;
  return { ...given, ...Object.fromEntries(changed.map(([name]) => [name, output[name]])) };
}
