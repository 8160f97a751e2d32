import { encodeParams, paramsKey, TrunklineError } from '@trunkline/proto';
import type { Pattern } from '../filters/pattern.js';

/**
 * Maximum work of all pattern matches of one request, as the sum of string length times pattern size. Matching takes
 * linear time, but a long string and a large pattern could still stall the dispatcher.
 */
const MAX_PATTERN_STEPS = 2_000_000;
/** Maximum length of a field name or a list of values in an error message, in characters. */
const MAX_SHOWN = 200;

export const TYPES = ['object', 'array', 'string', 'number', 'integer', 'boolean', 'null'] as const;
export type JsonType = (typeof TYPES)[number];
/** A JSON number. Integers beyond ±(2^53-1) are bigints. */
export type Numeric = number | bigint;

/** A compiled JSON Schema for one value. */
export interface Rule {
  types?: readonly JsonType[];
  /** The allowed values, by their canonical encoding. */
  allowed?: { readonly keys: ReadonlySet<string>; readonly text: string };
  minimum?: Numeric;
  maximum?: Numeric;
  exclusiveMinimum?: Numeric;
  exclusiveMaximum?: Numeric;
  minLength?: number;
  maxLength?: number;
  pattern?: { readonly matcher: Pattern; readonly text: string };
  minItems?: number;
  maxItems?: number;
  items?: Rule;
  properties?: ReadonlyMap<string, Rule>;
  required?: readonly string[];
  /** The rule for fields that `properties` does not name, or false if such fields are refused. */
  others?: Rule | false;
  default?: unknown;
}

export const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

export const isNumeric = (value: unknown): value is Numeric => typeof value === 'number' || typeof value === 'bigint';

/** Returns the canonical encoding of a value, with one character per byte. */
export const keyOf = (value: unknown): string => paramsKey(encodeParams(value));

export const shortened = (text: string): string =>
  text.length > MAX_SHOWN ? `${text.slice(0, MAX_SHOWN).toWellFormed()}…` : text;

function hasType(value: unknown, type: JsonType): boolean {
  switch (type) {
    case 'object':
      return isObject(value);
    case 'array':
      return Array.isArray(value);
    case 'number':
      return isNumeric(value);
    case 'integer':
      // A larger double was written with a fraction or an exponent, and parsing may have rounded it.
      return typeof value === 'bigint' || Number.isSafeInteger(value);
    case 'null':
      return value === null;
    default:
      return typeof value === type;
  }
}

/** Counts Unicode code points, as JSON Schema does. */
function lengthOf(text: string): number {
  let length = 0;
  for (let at = 0; at < text.length; at += text.codePointAt(at)! > 0xffff ? 2 : 1) length++;
  return length;
}

/** One validation of a value against a rule. */
export class Validation {
  private patternSteps = 0;
  private readonly path: (string | number)[] = [];

  /** @param subject The name of the value in error messages. */
  constructor(private readonly subject = 'params') {}

  /**
   * Returns the value with all defaults filled in. The given value is not modified.
   * @throws TrunklineError PARAMS_INVALID, with the name of the offending field.
   */
  apply(rule: Rule, given: unknown): unknown {
    const { types, allowed } = rule;
    if (types?.some((type) => hasType(given, type)) === false) this.fail(`must be of type ${types.join(' or ')}`);
    let value = given;
    if (typeof given === 'string') this.checkString(rule, given);
    else if (isNumeric(given)) this.checkNumber(rule, given);
    else if (Array.isArray(given)) value = this.applyToArray(rule, given);
    else if (isObject(given)) value = this.applyToObject(rule, given);
    if (allowed?.keys.has(keyOf(value)) === false) this.fail(`must be one of ${allowed.text}`);
    return value;
  }

  private checkString({ minLength = 0, maxLength, pattern }: Rule, text: string): void {
    const length = lengthOf(text);
    if (length < minLength) this.fail(`must have at least ${minLength} characters`);
    if (maxLength !== undefined && length > maxLength) this.fail(`must have at most ${maxLength} characters`);
    if (pattern === undefined) return;
    this.patternSteps += (length + 1) * pattern.matcher.size;
    if (this.patternSteps > MAX_PATTERN_STEPS) this.fail('is too long to be checked against its pattern');
    if (!pattern.matcher.test(text)) this.fail(`must match the pattern ${pattern.text}`);
  }

  private checkNumber({ minimum, maximum, exclusiveMinimum: above, exclusiveMaximum: below }: Rule, value: Numeric) {
    if (minimum !== undefined && value < minimum) this.fail(`must be at least ${minimum}`);
    if (maximum !== undefined && value > maximum) this.fail(`must be at most ${maximum}`);
    if (above !== undefined && value <= above) this.fail(`must be greater than ${above}`);
    if (below !== undefined && value >= below) this.fail(`must be less than ${below}`);
  }

  private applyToArray({ minItems = 0, maxItems, items }: Rule, list: readonly unknown[]): readonly unknown[] {
    if (list.length < minItems) this.fail(`must have at least ${minItems} items`);
    if (maxItems !== undefined && list.length > maxItems) this.fail(`must have at most ${maxItems} items`);
    return items === undefined ? list : list.map((item, index) => this.applyAt(index, items, item));
  }

  private applyToObject({ properties, required = [], others }: Rule, given: Readonly<Record<string, unknown>>): object {
    const fields = new Map<string, unknown>();
    for (const [name, value] of Object.entries(given)) {
      const rule = properties?.get(name) ?? others;
      if (rule === false) this.fail('is not a known field', name);
      fields.set(name, rule === undefined ? value : this.applyAt(name, rule, value));
    }
    for (const [name, rule] of properties ?? []) {
      if (rule.default !== undefined && !fields.has(name)) fields.set(name, rule.default);
    }
    for (const name of required) if (!fields.has(name)) this.fail('is required', name);
    // Unlike an assignment, `fromEntries` treats "__proto__" as an ordinary field.
    return Object.fromEntries(fields);
  }

  private applyAt(place: string | number, rule: Rule, given: unknown): unknown {
    this.path.push(place);
    const value = this.apply(rule, given);
    this.path.pop();
    return value;
  }

  private fail(problem: string, field?: string): never {
    const path = field === undefined ? this.path : [...this.path, field];
    const steps = path.map((step) =>
      typeof step === 'string' && /^[A-Za-z_]\w*$/.test(step) ? `.${step}` : `[${JSON.stringify(step)}]`,
    );
    throw new TrunklineError('PARAMS_INVALID', `${this.subject}${shortened(steps.join(''))} ${problem}`);
  }
}
