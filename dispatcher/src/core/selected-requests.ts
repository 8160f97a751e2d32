// Applies the params of an invalidation to results that several requests share, and that are stored by an ID.
import { decodeParams, keyBytes } from '@trunkline/proto/internal';
import { isObject } from '../options/json.js';
import { selects, valuesOf, valuesOfRequest } from './params-pattern.js';

/** Beyond this number of IDs, a pattern counts as partial. */
const MAX_IDS = 256;
const LITERAL = /^(true|false|null|-?(0|[1-9]\d{0,30})(\.\d+)?(e[+-]\d\d?)?)$/;

/** Returns the ID of a request's result, or undefined if the params lack something on which it depends. */
export type IdOf = (params: unknown) => string | undefined;

/** Returns the value of another type that a pattern takes for equal, or else the value itself. */
function twinOf(value: unknown): unknown {
  if (typeof value !== 'string') return String(value);
  return LITERAL.test(value) ? decodeParams(keyBytes(value)) : value;
}

/**
 * Returns the IDs of all requests that a pattern selects, or undefined if it does not determine them. The IDs must not
 * depend on optional params that the pattern lacks.
 */
export function selectedIds(pattern: unknown, idOf: IdOf): Set<string> | undefined {
  // An empty pattern also concerns the results of a service's earlier definitions.
  if (!isObject(pattern) || Object.keys(pattern).length === 0) return undefined;
  // A list selects every request whose list overlaps it.
  const id = Object.values(pattern).some(Array.isArray) ? undefined : idOf(pattern);
  if (id === undefined) return undefined;
  let forms = [pattern];
  for (const [name, value] of Object.entries(pattern)) {
    const matters = (other: unknown) => (idOf({ ...pattern, [name]: other }) ?? id) !== id;
    // A request that omits the param is selected too.
    const values = [value, ...[twinOf(value), undefined].filter(matters)];
    forms = forms.flatMap((form) => values.map((each) => ({ ...form, [name]: each })));
    if (forms.length > MAX_IDS) return undefined;
  }
  return new Set(forms.flatMap((form) => idOf(form) ?? []));
}

/** Whether a pattern selects a request, or one that could share its result because it differs only in unused params. */
export function selectsResult(pattern: unknown, params: unknown, idOf: IdOf): boolean {
  const values = valuesOfRequest(params);
  if (selects(valuesOf(pattern), values)) return true;
  if (!isObject(pattern) || !isObject(params)) return idOf(pattern) === idOf(params);
  const differing = Object.entries(pattern).filter(([name, value]) => !selects(valuesOf({ [name]: value }), values));
  return idOf({ ...params, ...Object.fromEntries(differing) }) === idOf(params);
}
