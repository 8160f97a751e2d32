import { checkPrecision, decodeParams, encodeParams, TrunklineError } from '@trunkline/proto/internal';
import { everyInput, nodeInput, views } from '../admin/index.js';
import type { Fields, Inputs } from '../admin/input.js';

const utf8 = new TextDecoder();

/**
 * Converts the query string of `/api/VIEW?…` to admin request params, parsing each value by the type of its input.
 * @throws TrunklineError PARAMS_INVALID for an unknown or repeated parameter, which would otherwise be silently
 * ignored.
 */
export function paramsOf(show: string, query: URLSearchParams): Fields {
  const inputs: Inputs = { ...views[show]!.inputs, ...everyInput, ...nodeInput };
  const fields: Record<string, unknown> = { show };
  for (const [name, text] of query) {
    const schema = Object.hasOwn(inputs, name) ? inputs[name] : undefined;
    if (schema === undefined) {
      throw new TrunklineError(
        'PARAMS_INVALID',
        `unknown parameter ${name}; ${show} accepts ${Object.keys(inputs).join(', ')}`,
      );
    }
    if (Object.hasOwn(fields, name)) throw new TrunklineError('PARAMS_INVALID', `${name} is given twice`);
    fields[name] = inputOf(name, schema.type, text);
  }
  return fields;
}

function inputOf(name: string, type: Inputs[string]['type'], text: string): unknown {
  if (type === undefined) return jsonOf(name, text);
  if (type !== 'string' && type !== 'boolean' && /^\d{1,16}$/.test(text)) return Number(text);
  return type === 'boolean' && (text === 'true' || text === 'false') ? text === 'true' : text;
}

/**
 * Parses JSON, preserving large integers.
 * @throws TrunklineError PARAMS_INVALID
 */
export function jsonOf(name: string, text: string | Uint8Array): unknown {
  try {
    return decodeParams(typeof text === 'string' ? new TextEncoder().encode(text) : withoutByteOrderMark(text));
  } catch (error) {
    throw new TrunklineError('PARAMS_INVALID', `${name} is not valid JSON: ${(error as Error).message}`);
  }
}

/**
 * Converts a client's JSON params to their canonical encoding.
 * @throws TrunklineError PARAMS_INVALID
 */
export function canonicalParams(name: string, text: string | Uint8Array): Uint8Array {
  const params = jsonOf(name, text);
  checkPrecision(typeof text === 'string' ? text : utf8.decode(text));
  return encodeParams(params);
}

/** Removes the byte order mark that Windows tools write at the start of a UTF-8 file. */
export const withoutByteOrderMark = (bytes: Uint8Array): Uint8Array =>
  bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf ? bytes.subarray(3) : bytes;
