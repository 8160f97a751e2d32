// Converts the schema of a definition to JSON Schema.
import type { Schema } from './schema.js';
import { isZodMini, zodMiniConverter } from './zod-mini.js';

export type Side = 'input' | 'output';
export type Json = Record<string, unknown>;
/** The extension that Standard JSON Schema adds to a schema. */
export type Converter = Record<Side, (options: { target: string; libraryOptions?: Json }) => Json>;

/** Valibot converts a loose object or tuple like any other, so a dispatcher would refuse or remove its further parts. */
const LOOSE = new Map<unknown, Json>([
  ['loose_object', { additionalProperties: {} }],
  ['loose_tuple', { items: {} }],
]);
const valibotOptions = {
  overrideSchema: ({ valibotSchema, jsonSchema }: Record<'valibotSchema' | 'jsonSchema', Json>) =>
    LOOSE.has(valibotSchema.type) ? { ...jsonSchema, ...LOOSE.get(valibotSchema.type) } : undefined,
};

/**
 * @param module The path of the module that defines the schema, if it is known.
 * @throws Error The schema's library offers no conversion.
 */
export function converterOf(schema: Schema, module?: string): Converter {
  const { vendor, jsonSchema } = schema['~standard'] as Schema['~standard'] & { jsonSchema?: Converter };
  if (jsonSchema !== undefined) return jsonSchema;
  if (isZodMini(schema)) return zodMiniConverter(schema, module);
  throw new Error(`this ${vendor} schema does not implement Standard JSON Schema`);
}

export function jsonSchemaOf(schema: Schema, side: Side, module?: string): Json {
  const { vendor } = schema['~standard'];
  const options = { target: 'draft-2020-12', ...(vendor === 'valibot' && { libraryOptions: valibotOptions }) };
  // The copy also proves that the file can hold the schema.
  const { $schema: _, ...converted } = JSON.parse(JSON.stringify(converterOf(schema, module)[side](options)));
  return converted;
}

/** Keywords whose value maps names to subschemas. */
const NAMED = ['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions'];
/** Keywords whose value is a subschema or a list of subschemas. */
const NESTED = [
  ...['items', 'prefixItems', 'contains', 'unevaluatedItems'],
  ...['additionalProperties', 'propertyNames', 'unevaluatedProperties'],
  ...['anyOf', 'oneOf', 'allOf', 'not', 'if', 'then', 'else'],
];

/**
 * Removes defaults, because a library writes the current result of a computed one. Visits only subschemas, because a
 * property can be named `default`.
 */
export function withoutDefaults(schema: unknown, path: string, dropped: string[]): unknown {
  if (Array.isArray(schema)) return schema.map((each) => withoutDefaults(each, path, dropped));
  if (typeof schema !== 'object' || schema === null) return schema;
  const { default: _, ...rest } = schema as Json;
  if ('default' in schema && !dropped.includes(path)) dropped.push(path);
  for (const keyword of NAMED.filter((each) => each in rest)) {
    const named = Object.entries(rest[keyword] as Json);
    rest[keyword] = Object.fromEntries(
      named.map(([name, each]) => [name, withoutDefaults(each, `${path}.${name}`, dropped)]),
    );
  }
  for (const keyword of NESTED.filter((each) => each in rest))
    rest[keyword] = withoutDefaults(rest[keyword], path, dropped);
  return rest;
}
