import { TrunklineError, writeJson } from '@trunkline/proto';
import { Pattern } from '../filters/pattern.js';
import { PatternError } from '../filters/pattern-parser.js';
import { isNumeric, isObject, type JsonType, keyOf, type Rule, shortened, TYPES, Validation } from './rule.js';

/** Maximum nesting depth of a schema. */
const MAX_DEPTH = 32;

export type SchemaPath = readonly (string | number)[];
/** Receives an error in a schema, with its position in the schema. */
export type ReportFault = (path: SchemaPath, message: string) => void;
type Source = Readonly<Record<string, unknown>>;

const BOUNDS = ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum'] as const;
const COUNTS = ['minLength', 'maxLength', 'minItems', 'maxItems'] as const;
const OBJECT_KEYWORDS = ['properties', 'required', 'additionalProperties'];
const ANNOTATIONS = ['title', 'description', 'examples', '$comment', '$schema'];
const KEYWORDS = ['type', 'enum', 'const', 'default', 'pattern', 'items', ...OBJECT_KEYWORDS, ...BOUNDS, ...COUNTS];

/**
 * Compiles the supported subset of JSON Schema, and reports every error. An unsupported keyword is an error, because
 * ignoring it would accept params that the author meant to reject.
 */
export function compileRule(source: unknown, report: ReportFault, depth = 0): Rule {
  if (!isObject(source) || depth > MAX_DEPTH) {
    report([], isObject(source) ? `the schema is nested deeper than ${MAX_DEPTH} levels` : 'must be a schema object');
    return {};
  }
  const child = (inner: unknown, ...at: SchemaPath): Rule =>
    compileRule(inner, (path, message) => report([...at, ...path], message), depth + 1);
  for (const name of Object.keys(source)) {
    if (KEYWORDS.includes(name) || ANNOTATIONS.includes(name)) continue;
    report([name], `unsupported keyword; supported: ${KEYWORDS.join(', ')}`);
  }
  const rule: Rule = {};
  readTypes(rule, source, report);
  readLimits(rule, source, report);
  readPattern(rule, source, report);
  if (source.items !== undefined) rule.items = child(source.items, 'items');
  if (rule.types?.includes('object')) readFields(rule, source, report, child);
  readValues(rule, source, report);
  return rule;
}

function readTypes(rule: Rule, source: Source, report: ReportFault): void {
  const objectKeyword = OBJECT_KEYWORDS.find((name) => source[name] !== undefined);
  const { type = objectKeyword && 'object' } = source;
  if (type === undefined) return;
  const types: unknown[] = Array.isArray(type) ? type : [type];
  if (types.length === 0 || !types.every((each): each is JsonType => TYPES.includes(each as JsonType))) {
    report(['type'], `must be one of ${TYPES.join(', ')}, or a list of these`);
    return;
  }
  rule.types = types;
  if (objectKeyword !== undefined && !types.includes('object')) report([objectKeyword], 'requires the type "object"');
}

function readLimits(rule: Rule, source: Source, report: ReportFault): void {
  for (const name of BOUNDS) {
    const value = source[name];
    if (isNumeric(value)) rule[name] = value;
    else if (value !== undefined) report([name], 'must be a number');
  }
  for (const name of COUNTS) {
    const value = source[name];
    if (typeof value === 'number' && Number.isInteger(value) && value >= 0) rule[name] = value;
    else if (value !== undefined) report([name], 'must be a whole number, at least 0');
  }
}

function readPattern(rule: Rule, { pattern }: Source, report: ReportFault): void {
  if (pattern === undefined) return;
  if (typeof pattern !== 'string') {
    report(['pattern'], 'must be a string');
    return;
  }
  try {
    rule.pattern = { matcher: new Pattern(pattern), text: shortened(pattern) };
  } catch (error) {
    if (!(error instanceof PatternError)) throw error;
    report(['pattern'], `invalid pattern: ${error.message}`);
  }
}

function readFields(
  rule: Rule,
  { properties = {}, required = [], additionalProperties: others = false }: Source,
  report: ReportFault,
  child: (inner: unknown, ...at: SchemaPath) => Rule,
): void {
  if (!isObject(properties)) report(['properties'], 'must be an object');
  const entries = isObject(properties) ? Object.entries(properties) : [];
  rule.properties = new Map(entries.map(([name, inner]) => [name, child(inner, 'properties', name)]));
  if (others !== true) rule.others = others === false ? false : child(others, 'additionalProperties');
  if (!Array.isArray(required) || !required.every((name) => typeof name === 'string')) {
    report(['required'], 'must be a list of field names');
    return;
  }
  rule.required = required;
  for (const [index, name] of required.entries()) {
    if (others === false && !rule.properties.has(name)) report(['required', index], 'is not listed in "properties"');
  }
}

/** Reads `enum`, `const` and `default`, whose values must satisfy the rest of the rule. */
function readValues(rule: Rule, source: Source, report: ReportFault): void {
  const checked = (value: unknown, ...path: SchemaPath): unknown => {
    try {
      const result = new Validation('the value').apply(rule, value);
      keyOf(result);
      return result;
    } catch (error) {
      if (!(error instanceof TrunklineError)) throw error;
      report(path, error.message);
      return null;
    }
  };
  const allow = (values: readonly unknown[]) => {
    const text = shortened(values.map((value) => writeJson(value)).join(', '));
    rule.allowed = { keys: new Set(values.map(keyOf)), text };
  };
  const { enum: choices } = source;
  if (Array.isArray(choices) && choices.length > 0) allow(choices.map((value, at) => checked(value, 'enum', at)));
  else if (choices !== undefined) report(['enum'], 'must be a list of at least one value');
  if (source.const !== undefined) allow([checked(source.const, 'const')]);
  if (source.default !== undefined) rule.default = checked(source.default, 'default');
}
