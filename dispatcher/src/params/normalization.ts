import { MAX_PARAMS_DEPTH } from '@trunkline/proto/internal';
import { type Step, UNKNOWN_FIELD } from './failure.js';
import { isContainer, itemRule, type JsonObject, type Rule, type Union } from './rule.js';
import { RULE_STEPS, Validation } from './validation.js';

const entriesOf = (value: object): [Step, unknown][] =>
  Array.isArray(value) ? [...value.entries()] : Object.entries(value);

/** Whether defaults cannot change the result of a rule, so that params need no second check after they are filled in. */
export const isSimpleRule = (rule: Rule): boolean =>
  !(rule.allOf ?? rule.unions ?? rule.not ?? rule.contains ?? rule.propertyNames ?? rule.patternProperties) &&
  rule.uniqueItems !== true &&
  rule.maxProperties === undefined;

/**
 * Brings params into the form that identifies their stream. Beyond JSON Schema, it refuses fields that no rule declares
 * and fills in defaults. Both steps look at all rules for a value together, so that the parts of an `allOf` do not
 * refuse each other's fields.
 */
export class Normalization extends Validation {
  /**
   * Returns the value with all defaults filled in. The given value is not modified.
   * @param isSimple Whether `isSimpleRule` holds for every rule of the schema.
   * @throws TrunklineError PARAMS_INVALID, with the name of the offending field.
   */
  apply(rule: Rule, given: unknown, isSimple = false): unknown {
    // A misspelled field is also a missing one, and its name is the more useful error.
    this.findUnknownFields([rule], given, () => {
      throw this.error(UNKNOWN_FIELD);
    });
    // Defaults can make items equal, or select another alternative with further defaults. Repeating until nothing
    // changes makes the result valid and its own normal form, which a relay's upstream dispatcher relies on.
    for (let value = given; ;) {
      const failure = this.check(rule, value);
      if (failure !== undefined) throw this.error(failure);
      const filled = this.fill([rule], value);
      if (filled === value || isSimple) return filled;
      value = filled;
    }
  }

  protected override comparable(rule: Rule, value: unknown): unknown {
    return this.fill([rule], value);
  }

  /** Returns the rules for a field or an item, given all rules for its container. */
  private rulesAt(rules: readonly Rule[], step: Step): Rule[] {
    this.spend(rules.length);
    const found: Rule[] = [];
    for (const rule of rules) {
      if (typeof step === 'string') found.push(...this.fieldRules(rule, step));
      else if (itemRule(rule, step) !== undefined) found.push(itemRule(rule, step)!);
    }
    if (found.length > 0 || typeof step !== 'string') return found;
    return rules.flatMap((rule) => rule.unevaluatedProperties ?? []);
  }

  /** Calls `onFound` for each field that no rule declares, with `path` pointing to the field. */
  private findUnknownFields(roots: readonly Rule[], value: unknown, onFound: () => void): void {
    if (!isContainer(value)) return;
    const candidates = (union: Union): readonly Rule[] => {
      const matching = this.matching(union, value);
      return matching.length > 0 ? matching : union.alternatives;
    };
    let described: Map<Rule, boolean> | undefined;
    const describes = (rule: Rule): boolean => {
      if (Array.isArray(value) ? (rule.items ?? rule.prefixItems) : rule.types?.includes('object')) return true;
      described ??= new Map();
      if (!described.has(rule)) {
        const { allOf = [], unions = [] } = rule;
        described.set(rule, allOf.some(describes) || unions.some((union) => candidates(union).every(describes)));
      }
      return described.get(rule)!;
    };
    // A schema that says nothing about the contents of a value, such as `{}`, allows any contents.
    if (roots.length === 0 || !roots.every(describes)) return;
    const rules = this.expand(roots, candidates);
    for (const [step, inner] of entriesOf(value)) {
      this.spend(RULE_STEPS / 4);
      const found = this.rulesAt(rules, step);
      this.path.push(step);
      if (found.length === 0 && typeof step === 'string') onFound();
      else this.findUnknownFields(found, inner, onFound);
      this.path.pop();
    }
  }

  /** Returns the matching alternative whose defaults apply: the first of those that declare the most fields. */
  private closest(union: Union, value: object): readonly Rule[] {
    const matching = this.matching(union, value);
    if (matching.length < 2) return matching;
    const counts = matching.map((rule) => {
      let count = 0;
      this.findUnknownFields([rule], value, () => count++);
      return count;
    });
    return [matching[counts.indexOf(Math.min(...counts))]!];
  }

  /** Returns a copy with the missing defaults, or the value itself if none is missing. */
  private fill(roots: readonly Rule[], value: unknown): unknown {
    if (!isContainer(value) || roots.length === 0) return value;
    if (this.path.length >= MAX_PARAMS_DEPTH) throw this.error({ problem: 'is nested too deeply with its defaults' });
    const rules = this.expand(roots, (union) => this.closest(union, value));
    const entries = entriesOf(value);
    const missing = Array.isArray(value) ? [] : this.missingDefaults(rules, value as JsonObject);
    let isChanged = missing.length > 0;
    for (const entry of missing) entries.push(entry);
    this.spend(RULE_STEPS + entries.length);
    for (const entry of entries) {
      const [step, inner] = entry;
      if (!isContainer(inner)) continue;
      this.path.push(step);
      entry[1] = this.fill(this.rulesAt(rules, step), inner);
      this.path.pop();
      isChanged ||= entry[1] !== inner;
    }
    if (!isChanged) return value;
    if (Array.isArray(value)) return entries.map(([, item]) => item);
    // Sorted fields take the fast path of the encoder. Unlike an assignment, `fromEntries` allows the name "__proto__".
    return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  private missingDefaults(rules: readonly Rule[], object: JsonObject): [string, unknown][] {
    const missing = new Map<string, unknown>();
    for (const { defaulted = [] } of rules) {
      for (const [name, rule] of defaulted) {
        this.spend(1);
        if (rule.default === undefined || Object.hasOwn(object, name) || missing.has(name)) continue;
        // Charging for the size keeps a list of empty objects from growing without limit.
        this.spend(name.length + this.identify(rule.default).length);
        missing.set(name, rule.default);
      }
    }
    return [...missing];
  }
}
