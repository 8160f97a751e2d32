// A URL has only text, so a schema must say whether `params.user=42` is a string or a number.
import { parsed } from './query-fields.js';
import type { Rule } from './rule.js';
import { allPartsOf, choicesOf, fieldNamesOf, fieldsOf, innerRule, namedRule, stringsOf, typesOf } from './shape.js';
import { Validation } from './validation.js';

/** Whether a text can stand for values of different types. Listed words, such as "all" beside a number, cannot. */
function hasSeveralTypes(rule: Rule): boolean {
  const hasOnlyWords = stringsOf(rule)?.every((text) => parsed(text) === undefined) === true;
  const types = typesOf(rule)?.filter((type) => type !== 'null' && !(type === 'string' && hasOnlyWords));
  return types === undefined || types.length > 1;
}

/** A URL can also spell the items of an array, by repeating its name. Other nested values are written as JSON. */
function isOpen(rule: Rule | undefined): boolean {
  if (rule === undefined) return false;
  if (hasSeveralTypes(rule)) return true;
  if (!typesOf(rule)!.includes('array')) return false;
  const positions = allPartsOf(rule).flatMap(({ prefixItems = [] }) => prefixItems);
  const rest = innerRule(rule, ({ items }) => (items === undefined ? [] : [items]));
  return positions.some(hasSeveralTypes) || (rest === undefined ? positions.length === 0 : hasSeveralTypes(rest));
}

function isOpenField(root: Rule, name: string): boolean {
  const declared = (rule: Rule) => new Validation().fieldRules(rule, name);
  if (!isOpen(innerRule(root, declared))) return false;
  // The alternatives of a union may differ in the field's type, if another field always tells them apart.
  return !fieldsOf(root).some((tag) => {
    const selects = (choice: unknown) => (alternative: Rule) =>
      choicesOf(namedRule(alternative, tag.name) ?? {})?.includes(choice) !== false;
    const decides = (choice: unknown) => !isOpen(innerRule(root, declared, selects(choice)));
    return tag.name !== name && tag.isRequired && choicesOf(tag.rule)?.every(decides) === true;
  });
}

/** Describes the first part of a service's params whose type the schema leaves open. */
export function openTypeIn(root: Rule): string | undefined {
  if (hasSeveralTypes(root)) return 'the params';
  const name = fieldNamesOf(root).find((each) => isOpenField(root, each));
  if (name !== undefined) return `the param ${JSON.stringify(name)}`;
  const others = innerRule(root, (rule) => [rule.additionalProperties ?? rule.unevaluatedProperties ?? []].flat());
  if (isOpen(others)) return 'additional properties';
  const patterns = allPartsOf(root).flatMap(({ patternProperties = [] }) => patternProperties);
  return patterns.some(([, rule]) => isOpen(rule)) ? 'pattern properties' : undefined;
}
