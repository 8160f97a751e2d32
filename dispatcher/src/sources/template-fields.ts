import { parseDuration } from '../options/units.js';

/** The ways to write a time, which is given in milliseconds since 1970. All are in UTC. */
export const TIME_FORMATS = ['iso', 'date', 'unix', 'unixMs'] as const;

const TIME = String.raw`\$now(?:[+-][1-9]\d{0,8}(?:ms|s|m|h|d))?(?::(?:${TIME_FORMATS.join('|')}))?`;
const NAME = String.raw`(${TIME}|\$?[A-Za-z_][\w.-]*)`;
const TIME_FIELD = new RegExp(`^${TIME}$`);

/** Matches `{name}`, or `{{name}}`, which is the escape for a literal `{name}`. */
export const TEMPLATE_FIELD = new RegExp(String.raw`\{\{${NAME}\}\}|\{${NAME}\}`, 'g');
export const WHOLE_FIELD = new RegExp(String.raw`^\{${NAME}\}$`);

/** Escapes the fields in a text, so that a template reproduces the text literally. */
export const escapeFields = (text: string): string => text.replaceAll(TEMPLATE_FIELD, '{$&}');

export interface TimeField {
  /** The distance from the current time, in ms. */
  readonly offset: number;
  readonly format: (typeof TIME_FORMATS)[number];
}

/** Reads the name of a field such as `$now-1h:unix`. Returns undefined for any other field. */
export function timeFieldOf(name: string): TimeField | undefined {
  if (!TIME_FIELD.test(name)) return undefined;
  const [distance = '', format = 'iso'] = name.slice('$now'.length).split(':');
  const length = parseDuration(distance.slice(1)) ?? 0;
  return { offset: distance[0] === '-' ? -length : length, format: format as TimeField['format'] };
}
