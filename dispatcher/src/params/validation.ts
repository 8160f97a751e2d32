import type { TrunklineError } from '@trunkline/proto';
import { isObject } from '../options/json.js';
import {
  errorOf,
  type Failure,
  type Step,
  UNKNOWN_FIELD,
  unionFailure,
  within,
  wrongType,
  wrongValue,
} from './failure.js';
import {
  hasType,
  identityOf,
  isContainer,
  isNumeric,
  itemRule,
  type JsonObject,
  type Numeric,
  type Rule,
  shortened,
  type Union,
} from './rule.js';
import type { Budget } from './schema-pattern.js';

/**
 * Maximum work for one request, unless its size allows more. A step is one character or one state of a pattern.
 * @commonLimit Checking params against a schema | {count MAX_NESTING} nested subschemas, and {count} steps or
 * {count STEPS_PER_BYTE} per byte | `PARAMS_INVALID`
 */
const MIN_STEPS = 4_000_000;
const STEPS_PER_BYTE = 64;
/** The cost of applying one rule to one value, which takes about as long as this many steps of a pattern. */
export const RULE_STEPS = 16;
/** Maximum number of rules that are being applied at once, which keeps recursive schemas within the call stack. */
const MAX_NESTING = 512;

export interface ValidationOptions {
  /** The name of the value in error messages. Default: "params". */
  readonly subject?: string;
  /** The encoded size of the value, in bytes. */
  readonly size?: number;
  readonly ignoresFormats?: boolean;
}

const fail = (problem: string): Failure => ({ problem });

/** Counts Unicode code points, as JSON Schema does. */
function lengthOf(text: string): number {
  let length = 0;
  for (let at = 0; at < text.length; at += text.codePointAt(at)! > 0xffff ? 2 : 1) length++;
  return length;
}

/** Returns the digits of a number and the power of ten by which they are multiplied. */
function decimalOf(value: Numeric): [bigint, number] {
  if (typeof value === 'bigint') return [value, 0];
  const [mantissa, exponent] = value.toExponential().split('e') as [string, string];
  const [whole, fraction = ''] = mantissa.split('.');
  return [BigInt(whole + fraction), Number(exponent) - fraction.length];
}

/** Divides in decimal, because 0.07 is no multiple of 0.01 in binary floating point. */
function isMultiple(value: Numeric, divisor: Numeric): boolean {
  const [[digits, exponent], [divisorDigits, divisorExponent]] = [decimalOf(value), decimalOf(divisor)];
  const scale = 10n ** BigInt(Math.abs(exponent - divisorExponent));
  return (exponent > divisorExponent ? (digits * scale) % divisorDigits : digits % (divisorDigits * scale)) === 0n;
}

/**
 * Matches the values of one request against rules, by standard JSON Schema, except that a default satisfies `required`.
 * Every method throws PARAMS_INVALID once the request has used up its budget.
 */
export class Validation implements Budget {
  /** The location of the value that is being visited. */
  protected readonly path: Step[] = [];
  private steps: number;
  private nesting = 0;
  /** The results of `checkPart` for objects and arrays. */
  private results: Map<Rule, Map<object, Failure | undefined>> | undefined = undefined;
  /** The latest result of `checkPart` for a scalar, which suffices because a scalar has no values inside it. */
  private latest: Map<Rule, readonly [unknown, Failure | undefined]> | undefined = undefined;

  constructor(private readonly options: ValidationOptions = {}) {
    this.steps = Math.max(MIN_STEPS, (options.size ?? 0) * STEPS_PER_BYTE);
  }

  spend(steps: number): void {
    this.steps -= steps;
    if (this.steps < 0) throw this.error(fail('is too long to be checked against the schema'));
  }

  /** Returns the error for a failure of the value that is being visited. */
  protected error(failure: Failure): TrunklineError {
    const located = this.path.reduceRight((inner, step) => within(step, inner), failure);
    return errorOf(this.options.subject ?? 'params', located);
  }

  /** Returns the reason why a value does not match a rule, or undefined if it matches. */
  check(rule: Rule, value: unknown): Failure | undefined {
    this.spend(RULE_STEPS);
    if (rule.types?.some((type) => hasType(value, type)) === false) return wrongType(rule.types);
    if (++this.nesting > MAX_NESTING) throw this.error(fail('is nested too deeply to be checked against the schema'));
    const failure = this.checkByType(rule, value) ?? this.checkParts(rule, value) ?? this.checkAllowed(rule, value);
    this.nesting--;
    return failure;
  }

  /** Returns the rules that a rule has for a field, apart from `unevaluatedProperties`. */
  fieldRules({ properties, patternProperties = [], additionalProperties }: Rule, name: string): Rule[] {
    this.spend(1);
    const named = properties?.get(name);
    const rules = named === undefined ? [] : [named];
    for (const [pattern, rule] of patternProperties) if (pattern.test(name, this)) rules.push(rule);
    return rules.length === 0 && additionalProperties !== undefined ? [additionalProperties] : rules;
  }

  /** Returns the alternatives of a union that a value matches. */
  protected matching({ alternatives }: Union, value: unknown): readonly Rule[] {
    return alternatives.filter((rule) => this.checkPart(rule, value) === undefined);
  }

  /** Returns the rules and the rules that they include, with the alternatives that `choose` selects from each union. */
  protected expand(rules: readonly Rule[], choose: (union: Union) => readonly Rule[]): readonly Rule[] {
    if (rules.length === 1 && rules[0]!.allOf === undefined && rules[0]!.unions === undefined) return rules;
    const all = new Set(rules);
    for (const { allOf = [], unions = [] } of all) {
      this.spend(RULE_STEPS + allOf.length);
      for (const part of allOf) all.add(part);
      for (const union of unions) for (const alternative of choose(union)) all.add(alternative);
    }
    return [...all];
  }

  /** Returns the form in which a value is compared with `enum` and `const`. */
  protected comparable(_rule: Rule, value: unknown): unknown {
    return value;
  }

  protected identify(value: unknown): string {
    const identity = identityOf(value);
    this.spend(identity.length * (typeof value === 'string' ? 1 : RULE_STEPS / 2));
    return identity;
  }

  /** Like `check`, but remembers the result. Otherwise, nested unions and references would take exponential time. */
  private checkPart(rule: Rule, value: unknown): Failure | undefined {
    this.spend(RULE_STEPS);
    if (!isContainer(value)) {
      this.latest ??= new Map();
      const known = this.latest.get(rule);
      if (known !== undefined && known[0] === value) return known[1];
      const failure = this.check(rule, value);
      this.latest.set(rule, [value, failure]);
      return failure;
    }
    this.results ??= new Map();
    if (!this.results.has(rule)) this.results.set(rule, new Map());
    const results = this.results.get(rule)!;
    if (!results.has(value)) results.set(value, this.check(rule, value));
    return results.get(value);
  }

  private checkParts({ allOf = [], unions = [], not }: Rule, value: unknown): Failure | undefined {
    for (const part of allOf) {
      const failure = this.checkPart(part, value);
      if (failure !== undefined) return failure;
    }
    for (const union of unions) {
      const failure = this.checkUnion(union, value);
      if (failure !== undefined) return failure;
    }
    return not !== undefined && this.checkPart(not, value) === undefined ? fail('is not allowed') : undefined;
  }

  private checkUnion({ alternatives, isExclusive }: Union, value: unknown): Failure | undefined {
    const failures: Failure[] = [];
    for (const alternative of alternatives) {
      const failure = this.checkPart(alternative, value);
      if (failure !== undefined) failures.push(failure);
      else if (!isExclusive) return undefined;
    }
    const matches = alternatives.length - failures.length;
    if (matches === 0) return unionFailure(failures);
    return matches > 1 ? fail(`must match exactly one alternative of "oneOf", but matches ${matches}`) : undefined;
  }

  private checkAllowed(rule: Rule, value: unknown): Failure | undefined {
    const { allowed } = rule;
    if (allowed === undefined || allowed.values.has(this.identify(this.comparable(rule, value)))) return undefined;
    return wrongValue(allowed.text);
  }

  private checkByType(rule: Rule, value: unknown): Failure | undefined {
    if (typeof value === 'string') return this.checkString(rule, value);
    if (isNumeric(value)) return this.checkNumber(rule, value);
    if (Array.isArray(value)) return this.checkArray(rule, value);
    return isObject(value) ? this.checkObject(rule, value) : undefined;
  }

  private checkString({ minLength, maxLength, pattern, format }: Rule, text: string): Failure | undefined {
    if (minLength !== undefined || maxLength !== undefined) {
      this.spend(text.length);
      const length = lengthOf(text);
      if (minLength !== undefined && length < minLength) return fail(`must have at least ${minLength} characters`);
      if (maxLength !== undefined && length > maxLength) return fail(`must have at most ${maxLength} characters`);
    }
    if (format !== undefined && this.options.ignoresFormats !== true) {
      this.spend(RULE_STEPS * 4 + text.length);
      if (!format.test(text)) return fail(`must be ${format.expected}${format.explain?.(text) ?? ''}`);
    }
    return pattern?.test(text, this) === false ? fail(`must match the pattern ${shortened(pattern.text)}`) : undefined;
  }

  private checkNumber(rule: Rule, value: Numeric): Failure | undefined {
    const { minimum, maximum, exclusiveMinimum: above, exclusiveMaximum: below, multipleOf } = rule;
    if (minimum !== undefined && value < minimum) return fail(`must be at least ${minimum}`);
    if (maximum !== undefined && value > maximum) return fail(`must be at most ${maximum}`);
    if (above !== undefined && value <= above) return fail(`must be greater than ${above}`);
    if (below !== undefined && value >= below) return fail(`must be less than ${below}`);
    if (multipleOf === undefined) return undefined;
    this.spend(RULE_STEPS * 8);
    return isMultiple(value, multipleOf) ? undefined : fail(`must be a multiple of ${multipleOf}`);
  }

  private checkArray(rule: Rule, list: readonly unknown[]): Failure | undefined {
    const { minItems = 0, maxItems = Infinity, contains, minContains = 1, maxContains = Infinity } = rule;
    if (list.length < minItems) return fail(`must have at least ${minItems} items`);
    if (list.length > maxItems) return fail(`must have at most ${maxItems} items`);
    for (const [index, item] of list.entries()) {
      const inner = itemRule(rule, index);
      if (inner === undefined) break;
      const failure = this.checkAt(index, inner, item);
      if (failure !== undefined) return failure;
    }
    if (contains !== undefined) {
      const { length } = list.filter((item, index) => this.checkAt(index, contains, item) === undefined);
      if (length < minContains) return fail(`must have at least ${minContains} items that match "contains"`);
      if (length > maxContains) return fail(`must have at most ${maxContains} items that match "contains"`);
    }
    if (rule.uniqueItems !== true) return undefined;
    const seen = new Set<string>();
    const repeated = list.findIndex((item, index) => seen.add(this.identify(item)).size === index);
    return repeated < 0 ? undefined : within(repeated, fail('is a duplicate of an earlier item'));
  }

  private checkObject(rule: Rule, object: JsonObject): Failure | undefined {
    const { properties, tags = [], required = [], minProperties = 0, maxProperties = Infinity } = rule;
    this.spend(tags.length + required.length);
    // Tags come first, so that the error for a union describes the alternative that the tag selects.
    for (const name of tags) {
      const tag = properties!.get(name)!;
      if (!Object.hasOwn(object, name) || this.checkAt(name, tag, object[name]) === undefined) continue;
      return within(name, wrongValue(tag.allowed!.text), true);
    }
    const names = Object.keys(object);
    this.spend(names.length * (RULE_STEPS / 2));
    for (const name of names) {
      const failure = this.checkField(rule, name, object[name]);
      if (failure !== undefined) return failure;
    }
    for (const name of required) {
      if (Object.hasOwn(object, name) || properties?.get(name)?.default !== undefined) continue;
      return within(name, fail('is required'));
    }
    if (names.length < minProperties) return fail(`must have at least ${minProperties} fields`);
    if (names.length > maxProperties) return fail(`must have at most ${maxProperties} fields`);
    return rule.unevaluatedProperties && this.checkUnevaluated(rule, object);
  }

  private checkField(rule: Rule, name: string, value: unknown): Failure | undefined {
    const wrongName = rule.propertyNames && this.check(rule.propertyNames, name);
    if (wrongName !== undefined) return within(name, fail(`has an invalid name: the name ${wrongName.problem}`));
    for (const inner of this.fieldRules(rule, name)) {
      const failure = this.checkAt(name, inner, value);
      if (failure !== undefined) return failure;
    }
    return undefined;
  }

  private checkUnevaluated(rule: Rule, object: JsonObject): Failure | undefined {
    // If a part fails, its fields count as unevaluated, but its own failure is the better explanation.
    const ofPart = this.checkParts(rule, object);
    if (ofPart !== undefined) return ofPart;
    const parts = this.expand([rule], (union) => this.matching(union, object));
    if (parts.some((part) => part !== rule && part.unevaluatedProperties !== undefined)) return undefined;
    for (const [name, value] of Object.entries(object)) {
      if (parts.some((part) => this.fieldRules(part, name).length > 0)) continue;
      const failure = this.checkAt(name, rule.unevaluatedProperties!, value);
      if (failure !== undefined) return failure;
    }
    return undefined;
  }

  private checkAt(step: Step, rule: Rule, value: unknown): Failure | undefined {
    if (rule.source === false && typeof step === 'string') return within(step, UNKNOWN_FIELD);
    this.path.push(step);
    const failure = this.check(rule, value);
    this.path.pop();
    return failure && within(step, failure);
  }
}
