// Types of options that several kinds of source use.
import { dictionary } from '../../options/containers.js';
import { asDictionary, type Dictionary, isObject, type Path } from '../../options/json.js';
import type { Schema } from '../../options/option.js';
import { matching, nonEmpty, plain, string } from '../../options/values.js';
import type { Problems } from '../template-check.js';

/** The limit of a duration for which no timer runs, in ms. */
export const TEN_YEARS = 3650 * 86_400_000;

export function refuseKeys(problems: Problems, at: Path, given: Dictionary, names: string[], problem: string): void {
  for (const name of names) if (name in given) problems.report([...at, name], problem, 'key');
}

/** Values that a message must have, by JSON Pointer. */
export type MessageMatch = Readonly<Record<string, unknown>>;

const pointerFormat = { title: 'a JSON Pointer such as "/data/price"', pattern: '^(/([^~/]|~[01])*)*$' };

export const headerName = { title: 'a header name', pattern: "^[A-Za-z0-9!#$%&'*+.^_`|~-]+$" };

export const pointer = (text: string) => matching(pointerFormat.pattern, pointerFormat.title, text);

const isScalar = (value: unknown): boolean => typeof value !== 'object' || value === null;
const isValues = (value: unknown): boolean =>
  Array.isArray(value) ? value.length > 0 && value.every(isScalar) : isScalar(value);

function isCondition(given: unknown): boolean {
  if (!isObject(given)) return isValues(given);
  return Object.keys(given).length === 1 && ('not' in given ? isValues(given.not) : typeof given.exists === 'boolean');
}

const conditions = (text: string, names: Schema, example: string) =>
  dictionary(text, plain<unknown>('A value, a list of alternatives, {"not": VALUES} or {"exists": BOOLEAN}.'), names)
    .with({ title: `an object such as ${example}` })
    .checking((given, at, report) => {
      for (const [name, value] of Object.entries(asDictionary(given))) {
        if (isCondition(value)) continue;
        report(
          [...at, name],
          'must be a string, a number, a boolean or null, a list of these, {"not": VALUES} or {"exists": BOOLEAN}',
        );
      }
    });

export const match = (text: string) => conditions(text, pointerFormat, '{"/type": "ticker"}');
export const headerMatch = (text: string) => conditions(text, headerName, '{"x-status": "failed"}');

export const ENCODE_CREDENTIALS = 'in a user name or password, write / as %2F, ? as %3F, # as %23 and \\ as %5C';

/** The URL of a source. Some APIs take their key as a part of the path. */
export const address = (text: string) =>
  nonEmpty('a URL', text).with({ writeOnly: true }).having({ secret: 'urlPath' }).required();

/** An object whose string values may be credentials. */
export const secretStrings = (text: string, valueText: string, propertyNames?: Schema) =>
  dictionary(text, string('a string', valueText).with({ writeOnly: true }), propertyNames)
    .with({ title: 'an object with string values' })
    .having({ secret: 'value' })
    .orElse({});
