import { TrunklineError } from './errors.js';
import { isWellFormed } from './wire/text.js';

const MAX_SHOWN = 60;

/**
 * Formats an invalid value for an error message. Strings are quoted, to distinguish "1001" from the number 1001.
 * @internal
 */
export function shown(value: unknown): string {
  if (typeof value === 'function') return 'a function';
  if (typeof value === 'object' && value !== null) return Array.isArray(value) ? 'an array' : 'an object';
  const text = typeof value === 'string' ? JSON.stringify(value) : String(value);
  return text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN - 1).toWellFormed()}…` : text;
}

/**
 * Validates that an option is a well-formed string.
 * @throws TrunklineError OPTION_INVALID
 * @internal
 */
export function text(name: string, value: unknown): string {
  if (typeof value !== 'string') throw TrunklineError.ofCall('OPTION_INVALID', `${name} must be a string`);
  if (isWellFormed(value)) return value;
  const why = 'contains a lone surrogate: check whether it was truncated in the middle of a character';
  throw TrunklineError.ofCall('OPTION_INVALID', `${name} ${why}`);
}

/**
 * Validates that an option is an integer from `min` to `max`.
 * @throws TrunklineError OPTION_INVALID
 * @internal
 */
export function integer(name: string, value: unknown, min: number, max: number): number {
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= min && value <= max) return value;
  const what = typeof value === 'string' ? 'the string ' : '';
  throw TrunklineError.ofCall(
    'OPTION_INVALID',
    `${name} must be an integer ${min}..${max}, not ${what}${shown(value)}`,
  );
}
