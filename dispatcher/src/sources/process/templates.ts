// Templates in which params remain data. A template is filled in one pass, so a value is never read as a template.
import { isWellFormed, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { isObject } from '../../options/json.js';
import { TEMPLATE_FIELD, type TimeField, timeFieldOf, WHOLE_FIELD } from '../template-fields.js';

const DAY = 86_400_000;

type Scalar = string | number | bigint | boolean;

const isScalar = (value: unknown): value is Scalar => ['string', 'number', 'bigint', 'boolean'].includes(typeof value);

/** @throws TrunklineError PARAMS_INVALID */
function scalarOf(params: unknown, name: string): Scalar {
  const value: unknown = Object.getOwnPropertyDescriptor(params ?? {}, name)?.value;
  if (isScalar(value) && isWellFormed(String(value))) return value;
  throw new TrunklineError('PARAMS_INVALID', `params.${name} must be a string, a number or a boolean`);
}

export function fill(template: string, textOf: (name: string) => string, field = TEMPLATE_FIELD): string {
  return template.replaceAll(field, (_, literal: string | undefined, name: string) =>
    literal === undefined ? textOf(name) : `{${literal}}`,
  );
}

/** @throws TrunklineError PARAMS_INVALID */
export const fillText = (template: string, params: unknown): string =>
  fill(template, (name) => String(scalarOf(params, name)));

/** The values of the fields that start with `$`. */
export interface Fields {
  readonly $topics?: readonly string[];
  readonly $keys?: readonly string[];
  /** Joins a list within a longer text. Default: a comma. */
  readonly separator?: string;
  readonly $id?: number;
  /** Any JSON value. Undefined on the first page. */
  readonly $cursor?: unknown;
  readonly $topic?: string;
  readonly $key?: string;
  /** The current time, in ms since 1970. Default: 0, so that the filled template can identify a request. */
  readonly $now?: number;
}

export function timeOf({ offset, format }: TimeField, { $now = 0 }: Fields): string | number {
  const time = Math.floor($now + offset);
  if (format === 'unixMs') return time;
  if (format === 'unix') return Math.floor(time / 1000);
  // Some APIs reject fractions of a second.
  return new Date(time).toISOString().replace(format === 'date' ? /T.*/ : /\.\d+/, '');
}

/** Returns the first Unix time after `now` at which a field such as `{$now:date}` in the templates changes, in ms. */
export function nextDateChange(templates: unknown, now: number): number {
  const times = [...writeJson(templates)!.matchAll(TEMPLATE_FIELD)].map(([, , name = '']) => timeFieldOf(name));
  const changeOf = ({ offset }: TimeField) => (Math.floor((now + offset) / DAY) + 1) * DAY - offset;
  return Math.min(...times.flatMap((time) => (time?.format === 'date' ? changeOf(time) : [])));
}

/** @throws TrunklineError PARAMS_INVALID */
function fieldValue(name: string, params: unknown, fields: Fields): unknown {
  if (name[0] !== '$') return scalarOf(params, name);
  const time = timeFieldOf(name);
  return time === undefined ? (fields[name as keyof Fields] ?? null) : timeOf(time, fields);
}

function fieldText(name: string, params: unknown, fields: Fields, encode: (text: string) => string = String): string {
  const value = fieldValue(name, params, fields) ?? '';
  if (isScalar(value)) return encode(String(value));
  return name === '$cursor' ? encode(writeJson(value)!) : (value as string[]).map(encode).join(fields.separator ?? ',');
}

/**
 * Fills the path and query of a URL with percent-encoded values. Without a cursor, its query parameter is left out.
 * @throws TrunklineError PARAMS_INVALID if a value would remove a segment from the path.
 */
export function fillPath(template: string, params: unknown, fields: Fields = {}): string {
  const [path = '', ...rest] = template.split('?');
  const separator =
    fields.separator === undefined || fields.separator === ',' ? ',' : encodeURIComponent(fields.separator);
  const encoded = (name: string) => fieldText(name, params, { ...fields, separator }, encodeURIComponent);
  const segments = path.split('/').map((segment) => {
    const filled = fill(segment, encoded);
    // Some servers, such as nginx, decode a slash before they resolve dot segments.
    const parts = filled.split(/%2F|%5C/i);
    if (filled !== segment && (filled === '' || parts.some((part) => /^(\.|%2e){1,2}$/i.test(part)))) {
      throw new TrunklineError('PARAMS_INVALID', 'a param must not make a path segment empty, "." or ".."');
    }
    return filled;
  });
  const pairs = rest.join('?').split('&');
  const query = pairs.filter((pair) => fields.$cursor !== undefined || !pair.endsWith('={$cursor}')).join('&');
  return segments.join('/') + (query === '' ? '' : `?${fill(query, encoded)}`);
}

/** Whether a part of a JSON template names a field, outside any array within it. */
function names(template: unknown, field: string): boolean {
  if (typeof template === 'string') return [...template.matchAll(TEMPLATE_FIELD)].some(([, , name]) => name === field);
  return isObject(template) && Object.values(template).some((part) => names(part, field));
}

/**
 * Fills the strings of a JSON value. A string that consists of one field takes the type of the field's value. An array
 * element with `{$topic}` or `{$key}` is repeated for each topic or key. Without a cursor, its member is left out.
 * @throws TrunklineError PARAMS_INVALID
 */
export function fillJson(template: unknown, params: unknown, fields: Fields): unknown {
  if (typeof template === 'string') {
    const whole = WHOLE_FIELD.exec(template)?.[1];
    return whole === undefined
      ? fill(template, (name) => fieldText(name, params, fields))
      : fieldValue(whole, params, fields);
  }
  if (isObject(template)) {
    const members = Object.entries(template).filter(([, item]) => item !== '{$cursor}' || fields.$cursor !== undefined);
    return Object.fromEntries(members.map(([key, item]) => [key, fillJson(item, params, fields)]));
  }
  if (!Array.isArray(template)) return template;
  return template.flatMap((item) => {
    if (names(item, '$topic')) return fields.$topics!.map(($topic) => fillJson(item, params, { ...fields, $topic }));
    if (names(item, '$key')) return fields.$keys!.map(($key) => fillJson(item, params, { ...fields, $key }));
    return [fillJson(item, params, fields)];
  });
}
