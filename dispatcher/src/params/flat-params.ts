// Recognizes flat params that are valid and canonical as they are, without parsing and encoding them. That is the usual
// request to a contract's service, whose schema has only names and types.
import type { JsonType, Rule } from './rule.js';

const MAX_FIELDS = 64;
const INTEGER = '0|-?[1-9]\\d{0,14}';
/** Forms that the encoder would write unchanged. Other values, such as text with an escape, need the full check. */
const CANONICAL: Partial<Record<JsonType, string>> = {
  string: '"[ !#-[\\]-~]*"',
  integer: INTEGER,
  number: `${INTEGER}|-?(?:0|[1-9]\\d{0,8})\\.\\d{0,5}[1-9]`,
  boolean: 'true|false',
  null: 'null',
};

const hasOnly = (rule: Rule, keywords: readonly (keyof Rule)[]): boolean =>
  Object.entries(rule).every(
    ([keyword, value]) => value === undefined || keyword === 'source' || keywords.includes(keyword as keyof Rule),
  );

/** Returns a pattern for encoded params that need no further check, or undefined if the schema is not that simple. */
export function flatParamsPattern(root: Rule): RegExp | undefined {
  const { types, properties, required = [], defaulted = [] } = root;
  if (!hasOnly(root, ['types', 'properties', 'required', 'additionalProperties', 'defaulted', 'tags']))
    return undefined;
  if (!types?.includes('object') || properties === undefined || properties.size > MAX_FIELDS) return undefined;
  const fields = new Map<string, string>();
  for (const [name, rule] of properties) {
    const forms = rule.types?.flatMap((type) => CANONICAL[type] ?? []) ?? [];
    if (/^[A-Za-z]\w*$/.test(name) && forms.length > 0 && hasOnly(rule, ['types'])) fields.set(name, forms.join('|'));
  }
  if (defaulted.length > 0 || !required.every((name) => fields.has(name))) return undefined;
  const parts = [...fields.keys()].sort().map((name) => {
    const field = `"${name}":(?:${fields.get(name)})(?:,(?=")|(?=\\}))`;
    return required.includes(name) ? field : `(?:${field})?`;
  });
  return new RegExp(`^\\{${parts.join('')}\\}$`);
}
