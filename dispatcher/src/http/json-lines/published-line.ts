import { checkPrecision, type Meta, readJson } from '@trunkline/proto/internal';
import { isObject } from '../../options/json.js';
import { fieldText, isMarked } from './message-json.js';

/** A message to publish. `json` marks a body that is JSON text. */
export interface PublishedLine extends Partial<Meta> {
  readonly body?: unknown;
  readonly json?: boolean;
  /** What is left of the delay and TTL of a message that was copied from a queue. */
  readonly remaining?: Pick<Meta, 'ttlMs' | 'delayMs'>;
}

interface PushedLine {
  readonly params: unknown;
  readonly meta: Partial<Meta>;
  readonly content: PublishedLine;
}

const text = new TextDecoder('utf-8', { fatal: true });
const known: readonly string[] = ['body', 'id', 'tag', 'key', 'attrs', 'contentType', 'ttlMs', 'delayMs', 'json'];
const pushed: readonly string[] = ['params', 'body', 'tag', 'key', 'attrs', 'contentType', 'json'];
/** Fields printed by `consume --json` and `peek --json` that are not part of a republished message. */
const ignored: readonly string[] = [
  'code',
  'sequence',
  'generation',
  'snapshot',
  'removed',
  'deliveries',
  'redelivered',
  'ageMs',
  'publishedAt',
];
/** Fields that `peek --json` prints instead of `body` if the body is not JSON. */
const otherBodies: readonly string[] = ['text', 'hex'];

/** Floating-point values that JSON numbers cannot represent. */
const doubles: readonly unknown[] = ['NaN', 'Infinity', '-Infinity', '-0'];

/**
 * Parses one line of `publish --json` input. Returns undefined for a blank line.
 * @throws Error if the line is invalid.
 */
export function publishedLine(line: Uint8Array): PublishedLine | undefined {
  const json = decode(line);
  if (json.trim() === '') return undefined;
  const fields = objectOf(readJson(line, json));
  for (const name of Object.keys(fields)) {
    if (known.includes(name) || ignored.includes(name) || otherBodies.includes(name)) continue;
    if (name === 'size')
      throw new Error(`peek truncated this body of ${fields.size} bytes: use consume to get the whole body`);
    throw new Error(`unknown field ${JSON.stringify(name)}: the valid fields are ${known.join(', ')}`);
  }
  return { ...metaOf(fields), ...bodyOf(fields, json), ...remainingOf(fields) };
}

/** The delay and TTL of a copy count from the original's publish. Invalid times are left for the encoder to refuse. */
function remainingOf({ publishedAt, ageMs, ttlMs, delayMs }: LineFields): Pick<PublishedLine, 'remaining'> | undefined {
  if (ttlMs === undefined && delayMs === undefined) return undefined;
  const age = typeof publishedAt === 'number' ? Date.now() - publishedAt : ageMs;
  if (typeof age !== 'number' || age <= 0) return undefined;
  const left = (time: number, min: number) => Math.max(min, time - Math.round(age));
  return {
    remaining: {
      ...(isPositive(ttlMs) && { ttlMs: left(ttlMs, 1) }),
      ...(isPositive(delayMs) && { delayMs: left(delayMs, 0) }),
    },
  };
}

const isPositive = (time: unknown): time is number => Number.isSafeInteger(time) && (time as number) > 0;

/**
 * Parses one line of a post to a pushed service. Returns undefined for a blank line.
 * @throws Error if the line is invalid.
 */
export function pushedLine(line: Uint8Array): PushedLine | undefined {
  const json = decode(line);
  if (json.trim() === '') return undefined;
  const fields = objectOf(readJson(line, json));
  for (const name of Object.keys(fields)) {
    if (!pushed.includes(name))
      throw new Error(`unknown field ${JSON.stringify(name)}: the valid fields are ${pushed.join(', ')}`);
  }
  if (fields.body === undefined) throw new Error('"body" is missing');
  if (hasNumber(fields.params)) checkPrecision(fieldText(json, 'params')!);
  return { params: fields.params, meta: metaOf(fields), content: bodyOf(fields, json) };
}

/** Whether params may contain a number. Most have only strings, and need no second pass over their text. */
const hasNumber = (params: unknown): boolean =>
  isObject(params) ? Object.values(params).some((value) => typeof value !== 'string') : params !== undefined;

function metaOf(fields: LineFields): Partial<Meta> {
  const meta: Record<string, unknown> = {};
  for (const name of known)
    if (name !== 'body' && name !== 'json' && fields[name] !== undefined) meta[name] = fields[name];
  if (meta.attrs !== undefined) meta.attrs = attributes(meta.attrs);
  return meta;
}

/** Decodes UTF-8 and strips a byte order mark. */
function decode(line: Uint8Array): string {
  try {
    return text.decode(line);
  } catch {
    throw new Error('not UTF-8');
  }
}

type LineFields = Readonly<Record<string, unknown>>;

function objectOf(value: unknown): LineFields {
  if (isObject(value)) return value as LineFields;
  throw new Error('not a JSON object');
}

/**
 * Extracts the message body from an input line. A string is published as text and `{"base64": …}` as bytes, unless the
 * line has `"json": true`. Any other value is published as JSON.
 */
function bodyOf(fields: LineFields, line: string): { body?: unknown; json?: boolean } {
  const { body, text, hex, json = false } = fields;
  if (typeof json !== 'boolean') throw new Error('"json" must be true or false');
  if ([body, text, hex].filter((each) => each !== undefined).length > 1)
    throw new Error('only one of "body", "text" and "hex" is allowed');
  if (text !== undefined) return { body: textOf(text) };
  if (hex !== undefined) return { body: bytesOfHex(hex) };
  if (body === undefined) return { body };
  if (!json && typeof body === 'string') return { body };
  if (!json && isMarked(body, 'base64')) return { body: bytesOf(body.base64) };
  // Publish the original JSON text, because some consumers distinguish 1.0 from 1.
  return { body: fieldText(line, 'body'), json: true };
}

function textOf(value: unknown): string {
  if (typeof value !== 'string') throw new Error('"text" must be a string');
  return value;
}

function bytesOfHex(value: unknown): Uint8Array {
  if (typeof value !== 'string' || !/^(?:[0-9a-f]{2})*$/i.test(value))
    throw new Error('"hex" must be a string of hex digit pairs');
  return Uint8Array.from(Buffer.from(value, 'hex'));
}

function attributes(attrs: unknown): unknown {
  if (typeof attrs !== 'object' || attrs === null || Array.isArray(attrs)) return attrs;
  return Object.fromEntries(Object.entries(attrs).map(([name, value]) => [name, attribute(value)]));
}

function attribute(value: unknown): unknown {
  if (isMarked(value, 'base64')) return bytesOf(value.base64);
  if (!isMarked(value, 'double')) return value;
  if (!doubles.includes(value.double)) throw new Error(`"double" must be one of ${doubles.join(', ')}`);
  return Number(value.double);
}

function bytesOf(value: unknown): Uint8Array {
  if (typeof value !== 'string' || !/^[A-Za-z0-9+/]*={0,2}$/.test(value) || value.length % 4 !== 0) {
    throw new Error('"base64" must be a valid base64 string');
  }
  return Uint8Array.from(Buffer.from(value, 'base64'));
}
