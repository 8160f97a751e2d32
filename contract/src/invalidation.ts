// The params of `invalidate` are some of the schema's output.
import { jsonSchemaOf, withoutDefaults } from './json-schema.js';
import type { Schema } from './schema.js';
import type { Service } from './service.js';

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
