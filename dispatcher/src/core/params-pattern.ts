// The params of an invalidation. They select every request except those that have another value for one of them.
import { decodeParams, keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { isObject } from '../options/json.js';
import { isContainer } from '../params/rule.js';
import { hashOf } from './hash.js';

/**
 * Further values and longer lists count as absent, so they exclude no request.
 * @limit Compared values in the params of a request or invalidation | {count} | The others exclude no request.
 */
const MAX_VALUES = 32;

/**
 * Hashes of the values in params, by path. A list has one for each item, and a request has two for a value that its
 * provider's parser changes. A collision only selects a request too many.
 */
export type ParamValues = ReadonlyMap<string, readonly number[]>;

/** Scalars are compared as loose text, so that `"7"` does not miss `7`, nor `Ada` a request that a schema has lowercased. */
function collect(value: unknown, path: string, values: Map<string, number[]>): void {
  if (value === undefined || (values.size === MAX_VALUES && !values.has(path))) return;
  if (isObject(value)) {
    for (const [name, inner] of Object.entries(value)) collect(inner, `${path}.${hashOf(name)}`, values);
    return;
  }
  // A schema can add defaults to the objects in a list, so such a list says nothing.
  const items: unknown[] = Array.isArray(value) ? value : [value];
  if (items.length === 0 || items.length > MAX_VALUES || items.some(isContainer)) return;
  const hashes = items.map((item) => hashOf(String(item).trim().toLowerCase()));
  values.set(path, [...new Set([...(values.get(path) ?? []), ...hashes])]);
}

/** Returns the values of a pattern. */
export function valuesOf(pattern: unknown): ParamValues {
  const values = new Map<string, number[]>();
  collect(pattern, '', values);
  return values;
}

const NULL = hashOf('null');

/** Returns the values of one request in all its forms. A null counts as absent, because it often stands for "any". */
export function valuesOfRequest(...forms: readonly unknown[]): ParamValues {
  const values = new Map<string, number[]>();
  for (const form of forms) collect(form, '', values);
  for (const [path, hashes] of values) if (hashes.includes(NULL)) values.delete(path);
  return values;
}

/** Like `valuesOfRequest`, for encoded params with one character per byte. Params that are not JSON have no values. */
export const valuesOfKeys = (...keys: readonly string[]): ParamValues => valuesOfRequest(...keys.map(decodedOrAbsent));

function decodedOrAbsent(key: string): unknown {
  try {
    return decodeParams(keyBytes(key));
  } catch (error) {
    if (error instanceof TrunklineError) return undefined;
    throw error;
  }
}

export function selects(pattern: ParamValues, request: ParamValues): boolean {
  for (const [path, hashes] of pattern)
    if (request.get(path)?.some((hash) => hashes.includes(hash)) === false) return false;
  return true;
}
