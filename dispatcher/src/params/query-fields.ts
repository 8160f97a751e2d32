import { checkPrecision, decodeParams, TrunklineError } from '@trunkline/proto/internal';
import { hasType, itemRule, type Rule, shortened } from './rule.js';
import { choicesOf, fieldNamesOf, innerRule, typesOf } from './shape.js';
import { Validation } from './validation.js';

/** Returns the JSON value that a text spells, or undefined. */
export function parsed(text: string): unknown {
  try {
    return decodeParams(new TextEncoder().encode(text));
  } catch {
    return undefined;
  }
}

/** Converts the texts of a URL's `params.NAME` parameters to the types that a schema has for those fields. */
export class QueryFields {
  private readonly validation = new Validation();
  private readonly candidates = new Map<Rule, boolean>();

  /** @param fields The texts of each field, in the order of the URL. */
  constructor(private readonly fields: ReadonlyMap<string, readonly string[]>) {}

  /**
   * A text that fits no type stays a string, which validation later refuses with the name of the field.
   * @throws TrunklineError PARAMS_INVALID
   */
  toParams(schema: Rule = {}): object {
    const entries = [...this.fields].map(([name, texts]) => {
      const rule = this.ruleOf(schema, name, (alternative) => this.isCandidate(alternative));
      const value = this.field(texts, rule);
      if (value === undefined) throw new TrunklineError('PARAMS_INVALID', `params.${shortened(name)} is given twice`);
      const unparsed = new Set([value].flat());
      for (const text of texts) if (!unparsed.has(text)) checkPrecision(text);
      return [name, value];
    });
    return Object.fromEntries(entries);
  }

  /** Returns the name of a field whose text is `null`, if the schema allows both that value and that string. */
  ambiguousNull(schema: Rule): string | undefined {
    const isAmbiguous = (name: string) => {
      const rule = this.ruleOf(schema, name, (alternative) => this.isCandidate(alternative));
      return this.accepts(rule, null) && this.accepts(rule, 'null');
    };
    return [...this.fields].find(([name, texts]) => texts[0] === 'null' && isAmbiguous(name))?.[0];
  }

  private ruleOf(schema: Rule, name: string, isCandidate?: (alternative: Rule) => boolean): Rule {
    const declared = (rule: Rule) => this.validation.fieldRules(rule, name);
    return innerRule(schema, declared, isCandidate) ?? schema.unevaluatedProperties ?? {};
  }

  /** Whether the fields fit an alternative of a union. The alternatives can have different types for the same name. */
  private isCandidate(alternative: Rule): boolean {
    const fits = (name: string): boolean => {
      const texts = this.fields.get(name);
      if (texts === undefined) return true;
      const rule = this.ruleOf(alternative, name);
      const value = this.field(texts, rule);
      return value !== undefined && this.accepts(rule, value);
    };
    if (!this.candidates.has(alternative)) this.candidates.set(alternative, fieldNamesOf(alternative).every(fits));
    return this.candidates.get(alternative)!;
  }

  private accepts(rule: Rule, value: unknown): boolean {
    return this.validation.check(rule, value) === undefined;
  }

  /** An array is written as JSON, or by repeating the name. Returns undefined if any other field is repeated. */
  private field(texts: readonly string[], rule: Rule): unknown {
    const isList = typesOf(rule)?.includes('array') === true;
    if (texts.length === 1) {
      const value = this.value(texts[0]!, rule);
      if (!isList || Array.isArray(value) || this.accepts(rule, value)) return value;
    }
    if (!isList) return undefined;
    return texts.map((text, index) =>
      this.value(text, innerRule(rule, (part) => [itemRule(part, index) ?? []].flat()) ?? {}),
    );
  }

  /** Keeps a text if the rule allows it as a string, and parses it as JSON otherwise. */
  private value(text: string, rule: Rule): unknown {
    const types = typesOf(rule);
    if (types === undefined || this.accepts(rule, text)) return text;
    const value = parsed(text);
    if (typeof value === 'string') return choicesOf(rule)?.includes(value) ? value : text;
    return types.some((type) => hasType(value, type)) ? value : text;
  }
}
