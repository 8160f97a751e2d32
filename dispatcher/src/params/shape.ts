// What a rule says about its values, across `$ref`, `allOf` and unions. Forms, URLs and templates need this summary.
import { hasType, type JsonType, type Rule, TYPES } from './rule.js';

interface Fold<T> {
  /** The result for the keywords of one rule. */
  own(rule: Rule): T;
  /** Combines the results of rules that all apply. */
  all(results: T[]): T;
  /** Combines the results of the alternatives of a union. */
  any(results: T[], alternatives: readonly Rule[]): T;
}

/** Visits each rule once, however many references lead to it. */
function fold<T>(root: Rule, { own, all, any }: Fold<T>): T {
  const results = new Map<Rule, T>();
  const visit = (rule: Rule): T => {
    if (!results.has(rule)) {
      const unions = (rule.unions ?? []).map(({ alternatives }) => any(alternatives.map(visit), alternatives));
      results.set(rule, all([own(rule), ...(rule.allOf ?? []).map(visit), ...unions]));
    }
    return results.get(rule) as T;
  };
  return visit(root);
}

const distinct = <T>(lists: readonly (readonly T[])[]): T[] => [...new Set(lists.flat() as T[])];

/** Folds lists of possibilities, in which undefined stands for no restriction. */
function possible<T>(root: Rule, own: (rule: Rule) => readonly T[] | undefined): readonly T[] | undefined {
  return fold(root, {
    own,
    all: (lists) =>
      lists.reduce((a, b) => (a === undefined || b === undefined ? (a ?? b) : a.filter((each) => b.includes(each)))),
    any: (lists) => (lists.every((list) => list !== undefined) ? distinct(lists) : undefined),
  });
}

/** Whether every value that a rule allows must match a part for which `test` is true. */
export const always = (rule: Rule, test: (part: Rule) => boolean): boolean =>
  fold(rule, { own: test, all: (results) => results.includes(true), any: (results) => !results.includes(false) });

/** Returns the types that a rule allows, or undefined if it allows all. */
export function typesOf(rule: Rule): readonly JsonType[] | undefined {
  const types = possible<JsonType>(rule, ({ types, allowed }) => {
    const typeOf = (value: unknown) => TYPES.findLast((type) => hasType(value, type))!;
    const named = types ?? (allowed && [...allowed.values.values()].map(typeOf));
    return named && distinct([named, named.includes('number') ? ['integer'] : []]);
  });
  return types?.includes('number') ? types.filter((type) => type !== 'integer') : types;
}

/** Returns the only values that a rule allows, or undefined if it does not list them. */
export function choicesOf(rule: Rule): readonly unknown[] | undefined {
  return possible(rule, ({ types, allowed }) => {
    if (allowed !== undefined) return [...allowed.values.values()];
    if (!types?.every((type) => type === 'boolean' || type === 'null')) return undefined;
    return types.flatMap((type) => (type === 'null' ? [null] : [true, false]));
  });
}

/** Returns the only strings that a rule allows, or undefined if it does not list them. */
export const stringsOf = (rule: Rule): readonly string[] | undefined =>
  possible(rule, ({ types, allowed }) => {
    if (allowed !== undefined) return [...allowed.values.values()].filter((value) => typeof value === 'string');
    return types?.includes('string') === false ? [] : undefined;
  });

/** Returns a rule, the rules of its `$ref` and `allOf`, and the alternatives of its unions. */
export const allPartsOf = (root: Rule): Rule[] => fold(root, { own: (rule) => [rule], all: distinct, any: distinct });

/** Whether a string has the format that a rule asks for, or that one of its alternatives for strings does. */
export const fitsFormat = (root: Rule, text: string): boolean =>
  fold(root, {
    own: ({ types, format }) => types?.includes('string') !== false && format?.test(text) !== false,
    all: (fits) => fits.every(Boolean),
    any: (fits) => fits.some(Boolean),
  });

/** Returns the first description of a rule or of its parts. */
export function descriptionOf(rule: Rule): string | undefined {
  const first = (texts: readonly unknown[]) => texts.find((text) => typeof text === 'string');
  const own = ({ source }: Rule) => first([typeof source === 'object' && source.description]);
  return fold<string | undefined>(rule, { own, all: first, any: first });
}

/**
 * Returns a rule for a field or an item, or undefined if nothing declares it. The result is meant for choosing a type or
 * an input, not for validation, because it leaves out the alternatives that lack the declaration.
 * @param declared Returns the declarations of one rule.
 * @param isCandidate Narrows each union, unless it is false for all alternatives.
 */
export function innerRule(
  root: Rule,
  declared: (rule: Rule) => readonly Rule[],
  isCandidate: (alternative: Rule) => boolean = () => true,
): Rule | undefined {
  const combined = (results: readonly (Rule | undefined)[], combine: (rules: Rule[]) => Rule) => {
    const rules = [...new Set(results)].filter((rule) => rule !== undefined).filter(({ source }) => source !== false);
    return rules.length > 1 ? combine(rules) : rules[0];
  };
  const all = (results: readonly (Rule | undefined)[]) => combined(results, (allOf) => ({ allOf }));
  return fold(root, {
    own: (rule) => all(declared(rule)),
    all: (results) => results[0] ?? all(results),
    any(results, alternatives) {
      const narrowed = alternatives.some(isCandidate)
        ? results.filter((_, at) => isCandidate(alternatives[at]!))
        : results;
      return combined(narrowed, (rules) => ({ unions: [{ alternatives: rules, isExclusive: false }] }));
    },
  });
}

export interface Field {
  readonly name: string;
  readonly rule: Rule;
  /** Whether every request must contain the field. A field with a default is not required. */
  readonly isRequired: boolean;
}

export const namedRule = (root: Rule, name: string): Rule | undefined =>
  innerRule(root, ({ properties }) => (properties?.has(name) ? [properties.get(name)!] : []));

export const fieldNamesOf = (root: Rule): string[] =>
  fold(root, { own: ({ properties }) => [...(properties?.keys() ?? [])], all: distinct, any: distinct });

/** Returns the fields that a rule or any of its parts names in `properties`. */
export function fieldsOf(root: Rule): Field[] {
  return fieldNamesOf(root).flatMap((name) => {
    const rule = namedRule(root, name);
    const requires = ({ required, properties }: Rule) =>
      required?.includes(name) === true && properties?.get(name)?.default === undefined;
    return rule === undefined ? [] : { name, rule, isRequired: always(root, requires) };
  });
}
