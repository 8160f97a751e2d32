// Options with a single value. Each is optional until `default` or `required` is called.
import type { Path } from './json.js';
import { Option, type Report, type Schema } from './option.js';
import {
  maxCode,
  maxDuration,
  maxSize,
  parseCode,
  parseDuration,
  parseSize,
  patterns,
  type SizeInput,
} from './units.js';

/** An option whose value is used as it is written. */
export const plain = <T>(text: string, keywords: Schema = {}): Option<T | undefined, T | undefined> =>
  new Option({ text, keywords, read: (given) => given });

/** @param title Describes the expected value in error messages, after "must be". */
export const string = (title: string, text: string) => plain<string>(text, { title, type: 'string' });
export const nonEmpty = (title: string, text: string) => string(title, text).with({ minLength: 1 });
export const matching = (pattern: string, title: string, text: string) => string(title, text).with({ pattern });
/** A string that error messages never show. */
export const secret = (text: string) => nonEmpty('a string', text).with({ writeOnly: true });
export const flag = (text: string) => plain<boolean>(text, { title: 'true or false', type: 'boolean' });

/** A path as it is written. */
export const pathText = (text: string) => nonEmpty('a path', text);
/** A path, converted to an absolute one. */
export const path = (text: string) => pathText(text).convert((given, files) => files.resolve(given));
/** The path of a file, converted to its contents. */
export const fileText = (text: string) => pathText(text).convert((given, files) => files.text(given));

export function choice<const T extends string>(values: readonly T[], text = '') {
  const title = values.length > 2 ? `one of ${values.join(', ')}` : values.map((one) => `"${one}"`).join(' or ');
  return plain<T>(text, { title, type: 'string', enum: values });
}

export const number = (minimum: number, maximum: number, text: string) =>
  plain<number>(text, { title: `a number from ${minimum} to ${maximum}`, type: 'number', minimum, maximum });
export const integer = (minimum: number, maximum: number, text: string) =>
  number(minimum, maximum, text).with({ title: `a whole number from ${minimum} to ${maximum}`, type: 'integer' });
export const count = (text: string) => integer(1, 1_000_000_000, text);

const DURATION = 'a duration such as "500ms", "5s", "2m" or "1h"';

function durationOf(pattern: string, title: string, text: string, max: number) {
  const limit = max === maxDuration ? `${max}ms, about 596h` : `${max / parseDuration('1d')!}d`;
  return matching(pattern, title, text)
    .convert((given) => parseDuration(given)!)
    .checking((given, at, report) => {
      if ((parseDuration(given) ?? 0) > max) report(at, `${String(given)} is too long; the maximum is ${limit}`);
    });
}

/** A duration above zero, converted to milliseconds. */
export const duration = (text: string, max = maxDuration) =>
  durationOf(patterns.duration, `${DURATION}, above zero`, text, max);
export const durationOrZero = (text: string, max = maxDuration) =>
  durationOf(patterns.durationOrZero, `${DURATION}; zero is "0s"`, text, max);

export interface Rate {
  readonly count: number;
  /** The period, in milliseconds. */
  readonly per: number;
}

/** A number of events per period, such as `"10/1s"` or `"10/s"`. */
export const rate = (title: string, text: string) =>
  matching('^[1-9][0-9]{0,8}/([1-9][0-9]{0,5})?(ms|s|m|h|d)$', title, text).convert((given): Rate => {
    const [count, period] = given.split('/') as [string, string];
    return { count: Number(count), per: parseDuration(period) ?? parseDuration(`1${period}`)! };
  });

/** A size, converted to bytes. */
export function size(text: string, { min = 1, max = maxSize } = {}) {
  const title = 'a size such as "64KiB" or "4MiB", or a whole number of bytes';
  const anyOf = [
    { title, type: 'string', pattern: patterns.size },
    { title, type: 'integer', minimum: 1, maximum: max },
  ];
  return plain<SizeInput>(text, { title, anyOf })
    .convert((given) => parseSize(given)!)
    .checking((given, at, report) => {
      const bytes = parseSize(given) ?? min;
      if (bytes < min) report(at, `${String(given)} is too small; the minimum is ${min} bytes`);
      // The schema check reports a plain number above the maximum.
      if (bytes > max && typeof given === 'string') report(at, `${given} is too large; the maximum is ${max} bytes`);
    });
}

export function checkRange(given: unknown, at: Path, report: Report): void {
  const range = parseCode(given);
  if (range === undefined) return;
  if (range.to > maxCode) report(at, `the highest service code is ${maxCode}`);
  else if (range.from > range.to)
    report(at, `the range ends before it starts; did you mean "${range.to}-${range.from}"?`);
}

/** A range of service codes, such as `"5000-5999"`. */
export const codeRange = (title: string, text = '') =>
  matching(patterns.codeRange, title, text)
    .convert((given) => parseCode(given)!)
    .checking(checkRange);

export const queueCode = (text: string) => integer(1, maxCode, text).with({ title: 'the service code of a queue' });
export const nodeName = (text: string) => matching(patterns.nodeName, 'a name of letters, digits, "-" and "_"', text);
export const amqpName = (text: string) => nonEmpty('a name of 1 to 255 characters', text).with({ maxLength: 255 });
