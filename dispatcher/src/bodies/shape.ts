// What a body schema declares: the places of objects and arrays, and the fields and items in them.
import { isContainer, type Rule, type Union } from '../params/rule.js';
import type { Budget } from '../params/schema-pattern.js';

export type Container = 'object' | 'array';

/** Patterns run in linear time, and a message has a limited size. */
const UNLIMITED: Budget = { spend() {} };

/** Whether a rule allows no value, as `false` and zod's `never` do. */
const isNever = ({ types, not }: Rule): boolean =>
  types?.length === 0 || (not !== undefined && Object.keys(not.source ?? {}).length === 0 && not.source !== false);

function allowsContainer({ source, types, allowed }: Rule, container: Container): boolean {
  // A rule without a source is nested too deeply to be compiled, so its fields are unknown.
  if (source === undefined || types?.includes(container) === false) return false;
  return allowed === undefined || [...allowed.values.values()].some(isContainer);
}

/** Applies `propertyNames`. Its type is ignored, because a record with numeric keys declares them as numbers. */
function allowsName({ allowed, pattern, allOf = [], unions = [] }: Rule, name: string): boolean {
  return (
    (allowed === undefined || allowed.values.has(`"${name}`) || allowed.values.has(name)) &&
    pattern?.test(name, UNLIMITED) !== false &&
    allOf.every((part) => allowsName(part, name)) &&
    unions.every(({ alternatives }) => alternatives.some((each) => allowsName(each, name)))
  );
}

function rulesOfField(rule: Rule, name: string): Rule[] {
  const { properties, patternProperties = [], propertyNames } = rule;
  const matching = patternProperties.flatMap(([pattern, inner]) => (pattern.test(name, UNLIMITED) ? inner : []));
  const named = properties?.get(name);
  if (named !== undefined) return [named, ...matching];
  if (propertyNames !== undefined && !allowsName(propertyNames, name)) return [];
  return matching.length > 0 ? matching : rulesOfRest(rule);
}

/** `false` only declares no further fields. It must not remove those of another part of an intersection. */
function rulesOfRest({ properties, patternProperties, propertyNames, ...rule }: Rule): Rule[] {
  const rest = rule.additionalProperties ?? rule.unevaluatedProperties;
  if (rest !== undefined) return isNever(rest) ? [] : [rest];
  return propertyNames !== undefined && (properties ?? patternProperties) === undefined ? [ANYTHING] : [];
}

const ANYTHING: Rule = { source: true };

const describesFields = (rule: Rule): boolean =>
  (rule.properties ??
    rule.patternProperties ??
    rule.additionalProperties ??
    rule.unevaluatedProperties ??
    rule.propertyNames) !== undefined;

/** Creates one shape for each combination of rules, which keeps those of a recursive schema finite. */
export class Shapes {
  private readonly numbers = new Map<Rule, number>();
  private readonly shapes = new Map<string, Shape>();

  /** Returns the shape of a value to which all rules apply, or undefined if they declare no value. */
  of(rules: readonly Rule[]): Shape | undefined {
    if (rules.length === 0 || rules.some(isNever)) return undefined;
    const { numbers, shapes } = this;
    for (const rule of rules) if (!numbers.has(rule)) numbers.set(rule, numbers.size);
    const key = [...new Set(rules.map((rule) => numbers.get(rule)!))].sort().join();
    return shapes.get(key) ?? shapes.set(key, new Shape(this, rules)).get(key);
  }
}

/** Returns the rules that apply together, once for each way to choose among the alternatives of their unions. */
function choicesOf(rules: readonly Rule[], decided: readonly Union[] = []): Rule[][] {
  const all = new Set(rules);
  for (const { allOf = [] } of all) for (const part of allOf) all.add(part);
  if ([...all].some(isNever)) return [];
  const union = [...all].flatMap(({ unions = [] }) => unions).find((each) => !decided.includes(each));
  if (union === undefined) return [[...all]];
  return union.alternatives.flatMap((alternative) => choicesOf([...all, alternative], [...decided, union]));
}

/** The values that may stand in one place of a body. */
export class Shape {
  readonly object: readonly Branch[];
  readonly array: readonly Branch[];
  /** The rules of each branch that allows a string, a number or a boolean. */
  readonly scalar: readonly (readonly Rule[])[];
  readonly allowsNull: boolean;
  /** Whether the value is a string or null, so that plain text can stand for nothing else. */
  readonly isText: boolean;
  /** Whether every single value other than null is a string. */
  readonly hasOnlyStrings: boolean;
  /** Whether any value passes unchanged. */
  readonly isOpen: boolean;

  constructor(shapes: Shapes, rules: readonly Rule[]) {
    const choices = choicesOf(rules);
    const branchesOf = (container: Container) =>
      choices
        .filter((choice) => choice.every((rule) => allowsContainer(rule, container)))
        .map((choice) => new Branch(shapes, choice, container));
    const withType = (test: (type: string) => boolean) =>
      choices.filter((choice) => choice.every(({ types }) => types?.some(test) !== false));
    this.object = branchesOf('object');
    this.array = branchesOf('array');
    this.scalar = withType((type) => type !== 'object' && type !== 'array' && type !== 'null');
    this.allowsNull = withType((type) => type === 'null').length > 0;
    const isString = (value: unknown) => typeof value === 'string';
    const listsString = ({ allowed }: Rule) => allowed?.values.values().some(isString) !== false;
    const isOther = (value: unknown) => typeof value === 'number' || typeof value === 'boolean';
    const listsOther = ({ allowed }: Rule) => allowed?.values.values().some(isOther) !== false;
    const others = withType((type) => ['number', 'integer', 'boolean'].includes(type));
    this.hasOnlyStrings = others.length === 0;
    this.isText =
      this.object.length + this.array.length === 0 &&
      withType((type) => type === 'string').some((choice) => choice.every(listsString)) &&
      !others.some((choice) => choice.every(listsOther));
    this.isOpen = this.scalar.length > 0 && [this.object, this.array].every((all) => all.some(({ isOpen }) => isOpen));
  }
}

/** An object or array, after an alternative of each union has been chosen. */
export class Branch {
  /** Whether the branch says nothing about its fields or items. */
  readonly isOpen: boolean;
  readonly required: readonly string[];
  /** The fields that allow a single value, with the rule that states it. */
  readonly tags: readonly (readonly [string, Rule])[];
  /** The number of items that have a place of their own. */
  readonly positions: number;
  /** Whether a field outside `properties` is declared depends on its name. */
  private readonly hasPatterns: boolean;
  readonly names: ReadonlySet<string>;
  /** The shapes that have been looked up. Every other field and item shares the key `undefined`. */
  private readonly known = new Map<string | number | undefined, Shape | undefined>();

  constructor(
    private readonly shapes: Shapes,
    readonly rules: readonly Rule[],
    container: Container,
  ) {
    const describes = (rule: Rule) => (rule.prefixItems ?? rule.items) !== undefined;
    this.isOpen = !rules.some(container === 'object' ? describesFields : describes);
    this.required = rules.flatMap(({ required = [] }) => required);
    this.tags = rules.flatMap(({ tags = [], properties }) =>
      tags.map((name) => [name, properties!.get(name)!] as const),
    );
    this.positions = Math.max(0, ...rules.map(({ prefixItems = [] }) => prefixItems.length));
    this.hasPatterns = rules.some((rule) => (rule.patternProperties ?? rule.propertyNames) !== undefined);
    this.names = new Set(rules.flatMap(({ properties }) => [...(properties?.keys() ?? [])]));
  }

  /** Returns undefined if the field is not declared. */
  field(name: string): Shape | undefined {
    const { known } = this;
    const shape = known.get(name);
    if (shape !== undefined) return shape;
    const key = this.names.has(name) ? name : undefined;
    const isShared = key !== undefined || !this.hasPatterns;
    if (isShared && known.has(key)) return known.get(key);
    const found = this.shapes.of(this.rules.flatMap((rule) => rulesOfField(rule, name)));
    if (isShared) known.set(key, found);
    return found;
  }

  /** Returns undefined for an item after the end of a tuple. */
  item(index: number): Shape | undefined {
    const { known } = this;
    const key = index < this.positions ? index : undefined;
    if (!known.has(key))
      known.set(
        key,
        this.shapes.of(this.rules.flatMap(({ prefixItems, items }) => prefixItems?.[index] ?? items ?? [])),
      );
    return known.get(key);
  }

  /** Whether fields can pass whose names the schema does not list. */
  get allowsOthers(): boolean {
    return this.isOpen || this.hasPatterns || this.rules.some((rule) => rulesOfRest(rule).length > 0);
  }

  /** Returns the shapes of all declared fields or items. */
  members(): Shape[] {
    const rules = this.rules.flatMap((rule) => [
      ...(rule.properties?.values() ?? []),
      ...(rule.patternProperties ?? []).map(([, inner]) => inner),
      ...rulesOfRest(rule),
      ...(rule.prefixItems ?? []),
      ...(rule.items === undefined ? [] : [rule.items]),
    ]);
    return rules.flatMap((rule) => this.shapes.of([rule]) ?? []);
  }
}
