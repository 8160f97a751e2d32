import { encodeParams, paramsKey } from '@trunkline/proto/internal';
import { isObject } from '../options/json.js';
import type { Format } from './formats.js';
import type { SchemaPattern } from './schema-pattern.js';

/** Maximum length of a field name or a list of values in an error message, in characters. */
const MAX_SHOWN = 200;

export const TYPES = ['object', 'array', 'string', 'number', 'integer', 'boolean', 'null'] as const;
export type JsonType = (typeof TYPES)[number];
/** A JSON number. Integers beyond ±(2^53-1) are bigints. */
export type Numeric = number | bigint;
export type JsonObject = Readonly<Record<string, unknown>>;

/**
 * A compiled JSON Schema for one value. Rules can be recursive, but every cycle passes through a field or an item, so
 * following `allOf`, `unions` and `not` always ends.
 */
export interface Rule {
  /** The schema as it was written. */
  readonly source?: JsonObject | boolean;
  /** An empty list allows no value. */
  types?: readonly JsonType[];
  /** The values of `enum` or `const`, by `identityOf`. */
  allowed?: { readonly values: ReadonlyMap<string, unknown>; readonly text: string };
  default?: unknown;
  /** The rules of `$ref` and `allOf`. */
  allOf?: readonly Rule[];
  /** The rules of `anyOf` and `oneOf`. */
  unions?: readonly Union[];
  not?: Rule;

  minimum?: Numeric;
  maximum?: Numeric;
  exclusiveMinimum?: Numeric;
  exclusiveMaximum?: Numeric;
  multipleOf?: Numeric;

  minLength?: number;
  maxLength?: number;
  pattern?: SchemaPattern;
  format?: Format;

  minItems?: number;
  maxItems?: number;
  uniqueItems?: boolean;
  prefixItems?: readonly Rule[];
  /** The rule for the items after `prefixItems`. */
  items?: Rule;
  contains?: Rule;
  minContains?: number;
  maxContains?: number;

  minProperties?: number;
  maxProperties?: number;
  properties?: ReadonlyMap<string, Rule>;
  /** The entries of `properties` that have a default. */
  defaulted?: readonly (readonly [string, Rule])[];
  /** The properties that allow a single value, and can therefore tell the alternatives of a union apart. */
  tags?: readonly string[];
  required?: readonly string[];
  patternProperties?: readonly (readonly [SchemaPattern, Rule])[];
  propertyNames?: Rule;
  additionalProperties?: Rule;
  unevaluatedProperties?: Rule;
}

export interface Union {
  readonly alternatives: readonly Rule[];
  /** Whether a value must match exactly one alternative. */
  readonly isExclusive: boolean;
}

export const isContainer = (value: unknown): value is object => typeof value === 'object' && value !== null;

export const isNumeric = (value: unknown): value is Numeric => typeof value === 'number' || typeof value === 'bigint';

/** Returns the canonical encoding of a value, with one character per byte. */
export const keyOf = (value: unknown): string => paramsKey(encodeParams(value));

/** Returns a string that is equal for equal values. It is cheaper than `keyOf` for scalars. */
export const identityOf = (value: unknown): string =>
  typeof value === 'string' ? `"${value}` : isContainer(value) ? keyOf(value) : String(value);

export const shortened = (text: string): string =>
  text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN).toWellFormed()}…` : text;

export const itemRule = (rule: Rule, index: number): Rule | undefined => rule.prefixItems?.[index] ?? rule.items;

export function hasType(value: unknown, type: JsonType): boolean {
  switch (type) {
    case 'object':
      return isObject(value);
    case 'array':
      return Array.isArray(value);
    case 'number':
      return isNumeric(value);
    case 'integer':
      // A larger double was written with a fraction or an exponent, and parsing may have rounded it.
      return typeof value === 'bigint' || Number.isSafeInteger(value);
    case 'null':
      return value === null;
    default:
      return typeof value === type;
  }
}
