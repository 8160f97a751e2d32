import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import { TEMPLATE_FIELD, timeFieldOf } from '../../template-fields.js';
import { type Fields, fill, timeOf } from '../templates.js';

/** Matches a `{name}` placeholder, or `{{name}}`, which is the escape for a literal `{name}`. */
const placeholder = /\{\{([A-Za-z_][\w.-]*)\}\}|\{([A-Za-z_][\w.-]*)\}/g;

/** Matches negative numbers, which commands do not mistake for options. */
const number = /^-\d[\d.eE+-]*$/;

const followsDirectory = /\/.*\{/s;

const parentSegments = (path: string): number => path.split('/').filter((segment) => segment === '..').length;

/**
 * Replaces `{name}` placeholders with params. Each template yields exactly one argument, and no shell is involved. To
 * prevent option injection, a param may only start with "-" if its placeholder follows `--`. To prevent path
 * traversal, a param that follows a directory, as in `logs/{file}`, must not add a ".." segment.
 * @param fields Given for the command of a source, whose templates also have `{$now}` and escapes such as `{{$name}}`.
 * @throws TrunklineError REFUSED if a param is missing or unsafe as an argument.
 */
export function fillArguments(templates: readonly string[], params: unknown, fields?: Fields): string[] {
  const values = typeof params === 'object' && params !== null ? (params as Readonly<Record<string, unknown>>) : {};
  const textOf = (name: string): string => {
    if (name[0] !== '$') return argumentOf(values, name);
    const time = timeFieldOf(name);
    return time === undefined ? `{${name}}` : String(timeOf(time, fields!));
  };
  const pattern = fields === undefined ? placeholder : TEMPLATE_FIELD;
  const end = templates.indexOf('--');
  return templates.map((template, index) => {
    const filled = fill(template, textOf, pattern);
    const isOption = filled.startsWith('-') && !template.startsWith('-') && !number.test(filled);
    if (isOption && (end < 0 || index < end)) {
      throw new TrunklineError('REFUSED', `the param for ${template} must not start with "-"`);
    }
    if (followsDirectory.test(template) && parentSegments(filled) > parentSegments(template)) {
      throw new TrunklineError('REFUSED', `the param for ${template} must not contain the path segment ".."`);
    }
    return filled;
  });
}

function argumentOf(values: Readonly<Record<string, unknown>>, name: string): string {
  const value = Object.hasOwn(values, name) ? values[name] : undefined;
  if (value === undefined || value === null) {
    throw new TrunklineError('REFUSED', `the command requires the param ${JSON.stringify(name)}`);
  }
  const text = typeof value === 'string' ? value : writeJson(value)!;
  if (text.includes('\0'))
    throw new TrunklineError('REFUSED', `the param ${JSON.stringify(name)} contains a NUL character`);
  return text;
}
