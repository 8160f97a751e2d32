import { TrunklineError } from '../errors.js';
import { textOf } from '../thrown.js';
import { isBytes } from './is-bytes.js';
import { type JsonFault, JsonReader } from './json.js';
import { isWellFormed } from './text.js';

/**
 * Maximum nesting depth of objects and arrays in params. The limit also catches circular structures.
 * @internal
 */
export const MAX_PARAMS_DEPTH = 64;

/** Up to this many characters, a loop is faster than `TextEncoder`. */
const SHORT_TEXT = 64;

const utf8 = new TextEncoder();
const strictUtf8 = /* @__PURE__ */ new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * Encodes params to the bytes that, with the service code, identify a request. Undefined becomes empty, and a
 * Uint8Array is copied unchanged. Any other value becomes canonical JSON (RFC 8785), with sorted fields and without
 * undefined ones. A bigint is written exactly, so 1n equals 1. A number beyond ±(2^53-1) is written as JavaScript
 * prints it.
 * @throws TrunklineError PARAMS_INVALID for values that JSON cannot represent unambiguously (NaN, functions, symbols,
 * undefined array elements, Maps, nested bytes), lone surrogates, or nesting deeper than MAX_PARAMS_DEPTH.
 */
export function encodeParams(value: unknown): Uint8Array {
  if (value === undefined) return new Uint8Array(0);
  if (isBytes(value)) return new Uint8Array(value);
  return encodeText(paramsText(value));
}

/**
 * Like `encodeParams`, but returns ASCII JSON as a string, which takes a tenth of the memory of a small Uint8Array.
 * @internal
 */
export function packParams(value: unknown): Uint8Array | string {
  if (value === undefined || isBytes(value)) return encodeParams(value);
  const text = paramsText(value);
  return isAscii(text) ? text : utf8.encode(text);
}

function isAscii(text: string): boolean {
  for (let at = 0; at < text.length; at++) if (text.charCodeAt(at) > 127) return false;
  return true;
}

function paramsText(value: unknown): string {
  try {
    return flatObject(value) ?? canonical(value, '', 0);
  } catch (error) {
    if (error instanceof TrunklineError) throw error;
    throw TrunklineError.ofCall('PARAMS_INVALID', `params cannot be read: ${textOf(error)}`, { cause: error });
  }
}

/**
 * Fast path for typical params: a flat object of primitive values whose fields are already sorted. Returns undefined
 * otherwise.
 */
function flatObject(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype)
    return undefined;
  if (Symbol.toStringTag in value) return undefined;
  let before = '';
  for (const name of Object.keys(value)) {
    const member = (value as Record<string, unknown>)[name];
    const plainly =
      typeof member === 'number'
        ? Number.isFinite(member)
        : typeof member === 'boolean' || member === null || (typeof member === 'string' && isWellFormed(member));
    if (!plainly || name < before || !isWellFormed(name)) return undefined;
    before = name;
  }
  return JSON.stringify(value);
}

function encodeText(text: string): Uint8Array {
  if (text.length > SHORT_TEXT) return utf8.encode(text);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit > 127) return utf8.encode(text);
    bytes[at] = unit;
  }
  return bytes;
}

function canonical(given: unknown, path: string, depth: number): string {
  const value = plain(given);
  switch (typeof value) {
    case 'string':
      return text(value, path);
    case 'number':
      if (!Number.isFinite(value)) throw invalid(path, `${value} is not a JSON number`);
      return value === 0 ? '0' : String(value);
    case 'boolean':
    case 'bigint':
      return String(value);
    case 'object': {
      if (value === null) return 'null';
      if (depth === MAX_PARAMS_DEPTH) throw invalid(path, `nested deeper than ${MAX_PARAMS_DEPTH} levels, or circular`);
      if (Array.isArray(value)) {
        // Use `Array.from`, because `map` would skip the holes of a sparse array.
        const elements = Array.from(value, (element, index) => canonical(element, `${path}/${index}`, depth + 1));
        return `[${elements.join(',')}]`;
      }
      return canonicalObject(value, path, depth);
    }
    default:
      throw invalid(path, `${typeof value} is not JSON`);
  }
}

function canonicalObject(value: object, path: string, depth: number): string {
  // Reject Maps, Sets and typed arrays, which would serialize as {} or as objects with numeric fields.
  const kind = Object.prototype.toString.call(value);
  if (kind !== '[object Object]') throw invalid(path, `${kind.slice(8, -1)} is not JSON`);
  const members: string[] = [];
  for (const name of Object.keys(value).sort()) {
    const member = plain((value as Record<string, unknown>)[name]);
    if (member === undefined) continue;
    const at = `${path}/${name}`;
    members.push(`${text(name, at)}:${canonical(member, at, depth + 1)}`);
  }
  return `{${members.join(',')}}`;
}

/** Applies the value's `toJSON` method if it has one, which turns a Date into a string. */
function plain(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  const { toJSON } = value as { toJSON?: unknown };
  return typeof toJSON === 'function' ? toJSON.call(value) : value;
}

function text(value: string, path: string): string {
  if (!isWellFormed(value)) throw invalid(path, 'the string contains a lone surrogate');
  return JSON.stringify(value);
}

function invalid(path: string, why: string): TrunklineError {
  return TrunklineError.ofCall('PARAMS_INVALID', `params${path === '' ? '' : ` at ${path}`}: ${why}`);
}

/**
 * Parses JSON params. Empty params yield undefined. Integers beyond ±(2^53-1) become bigints, so the result encodes to
 * the same bytes again.
 * @throws TrunklineError PARAMS_INVALID for invalid JSON or UTF-8, a number beyond the range of a double, or nesting
 * deeper than MAX_PARAMS_DEPTH.
 */
export function decodeParams(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  let json: string;
  try {
    json = strictUtf8.decode(bytes);
  } catch (cause) {
    throw new TrunklineError('PARAMS_INVALID', 'params are not UTF-8', { cause });
  }
  if (json.length <= 2 * MAX_PARAMS_DEPTH && !LARGE_NUMBER.test(json)) {
    try {
      // Such params are neither too deep nor inexact, and the built-in parser is several times as fast.
      return JSON.parse(json);
    } catch {
      // The reader reports the position.
    }
  }
  return new JsonReader(json, MAX_PARAMS_DEPTH, fault).read();
}

const LARGE_NUMBER = /\d{16}|\d[eE]/;

function fault(fault: JsonFault, at: number): TrunklineError {
  const texts = {
    syntax: `are not JSON, near character ${at}`,
    depth: 'are nested too deeply',
    range: 'contain a number that is out of range',
  };
  return new TrunklineError('PARAMS_INVALID', `params ${texts[fault]}`);
}

/** Number of arguments per `String.fromCharCode` call, safely below every engine's argument limit. */
const CHUNK = 4096;

/**
 * Converts bytes to a binary string (one character per byte) for use as a Map key.
 * @internal
 */
export function paramsKey(bytes: Uint8Array): string {
  if (bytes.length <= CHUNK) return String.fromCharCode.apply(null, bytes as unknown as number[]);
  let key = '';
  for (let at = 0; at < bytes.length; at += CHUNK) key += paramsKey(bytes.subarray(at, at + CHUNK));
  return key;
}

const SHORT_KEY = 64;
/**
 * Reusable argument arrays for `String.fromCharCode`, indexed by length. They avoid allocating a typed array view for
 * each call.
 */
const units: number[][] = Array.from({ length: SHORT_KEY + 1 }, (_, length) => new Array<number>(length).fill(0));

/**
 * Converts the bytes from `start` to `end` to a string with one character per byte, for use as a Map key. Short ranges
 * need no temporary allocation.
 * @internal
 */
export function keyOf(bytes: Uint8Array, start: number, end: number): string {
  const list = units[end - start];
  if (list === undefined) return paramsKey(bytes.subarray(start, end));
  for (let index = 0; index < list.length; index++) list[index] = bytes[start + index]!;
  return String.fromCharCode.apply(null, list);
}

/**
 * Converts a binary string from `paramsKey` back to bytes.
 * @throws TrunklineError PARAMS_INVALID if a character code exceeds 255.
 * @internal
 */
export function keyBytes(key: string): Uint8Array {
  const bytes = new Uint8Array(key.length);
  for (let at = 0; at < key.length; at++) {
    const code = key.charCodeAt(at);
    if (code > 255) throw new TrunklineError('PARAMS_INVALID', 'the params key is not a binary string');
    bytes[at] = code;
  }
  return bytes;
}
