import { TrunklineError, writeJson } from '@trunkline/proto/internal';
import { isObject } from '../options/json.js';
import { PARTS, readKeywords, type SchemaPath } from './keywords.js';
import { Normalization } from './normalization.js';
import { linkReferences, partsOf, type SchemaNode } from './references.js';
import { identityOf, keyOf, type Rule, shortened } from './rule.js';
import { Validation } from './validation.js';

/** @limit Nesting of a schema | {count} levels | The configuration is invalid. */
const MAX_DEPTH = 32;

/** Receives a problem in a schema, with its position in the schema. */
export type ReportFault = (path: SchemaPath, message: string) => void;

export interface CompiledSchema {
  readonly rule: Rule;
  /** The schema and all schemas in it. */
  readonly nodes: readonly SchemaNode[];
}

/** Compiles the supported subset of JSON Schema, and reports every error. */
export function compileSchema(source: unknown, report: ReportFault, warn: ReportFault = () => {}): CompiledSchema {
  const nodes: SchemaNode[] = [];
  const read = (source: unknown, parent: SchemaNode | undefined, at: SchemaPath): Rule => {
    const path = [...(parent?.path ?? []), ...at];
    const depth = parent === undefined ? 0 : parent.depth + 1;
    if (typeof source !== 'boolean' && (!isObject(source) || depth > MAX_DEPTH)) {
      report(
        path,
        depth > MAX_DEPTH ? `the schema is nested deeper than ${MAX_DEPTH} levels` : 'must be a schema object',
      );
      return {};
    }
    const rule: Rule = source === false ? { source, types: [] } : { source };
    const isPart = parent?.isPart === true || PARTS.includes(String(at[0]));
    const node: SchemaNode = { rule, source: isObject(source) ? source : {}, path, parent, depth, isPart };
    nodes.push(node);
    readKeywords(rule, node.source, {
      isPart,
      report: (inner, message) => report([...path, ...inner], message),
      warn: (inner, message) => warn([...path, ...inner], message),
      child: (inner, ...steps) => read(inner, node, steps),
    });
    return rule;
  };
  const rule = read(source, undefined, []);
  readValues(linkReferences(nodes, report), report, warn);
  return { rule, nodes };
}

/** Returns the message of the error that `run` throws for an invalid value. */
function problemOf(run: () => unknown): string | undefined {
  try {
    run();
    return undefined;
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    return error.message;
  }
}

const problemWith = (rule: Rule, value: unknown): string | undefined =>
  problemOf(() => keyOf(new Normalization({ subject: 'the value' }).apply(rule, value)));

function matches(rule: Rule, value: unknown, ignoresFormats = false): boolean {
  try {
    return new Validation({ ignoresFormats }).check(rule, value) === undefined;
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    return false;
  }
}

function allow(rule: Rule, values: readonly unknown[]): void {
  const text = shortened(values.map((value) => writeJson(value)).join(', '));
  rule.allowed = { values: new Map(values.map((value) => [identityOf(value), value])), text };
}

/**
 * Reads `enum`, `const` and `default`, whose values must satisfy the rest of their rule. In a recursive schema, that rule
 * can depend on any other, so each phase covers all rules.
 * @param nodes Each node follows its parts.
 */
function readValues(nodes: readonly SchemaNode[], report: ReportFault, warn: ReportFault): void {
  for (const node of nodes) readChoices(node, report);
  for (const { rule } of nodes) {
    const tags = [...(rule.properties ?? [])].filter(([, { allowed }]) => allowed?.values.size === 1);
    if (tags.length > 0) rule.tags = tags.map(([name]) => name);
  }
  for (const node of nodes) readDefault(node, warn);
  for (const { rule } of nodes) {
    if (rule.properties) rule.defaulted = [...rule.properties].filter(([, field]) => field.default !== undefined);
  }
  // Fields come before their objects, so that an invalid default is reported only where it is written.
  const fieldsFirst = nodes.toSorted((a, b) => b.depth - a.depth);
  // A default is compared with the allowed values in their form with defaults. The last phase reports their errors.
  for (const node of fieldsFirst) checkChoices(node, () => {});
  for (const { rule, source, path } of fieldsFirst) {
    const problem =
      source.default === undefined || rule.default === undefined ? undefined : problemWith(rule, rule.default);
    if (problem === undefined) continue;
    report([...path, 'default'], problem);
    rule.default = undefined;
  }
  for (const node of nodes) checkChoices(node, report);
}

/** Sets a rule's own default, or else the first default of its parts that satisfies the whole rule. */
function readDefault({ rule, source, path }: SchemaNode, warn: ReportFault): void {
  const value = source.default;
  if (value === undefined) {
    const inherits = (part: Rule) => part !== rule.not && part.default !== undefined && matches(rule, part.default);
    const part = partsOf(rule).find(inherits);
    if (part !== undefined) rule.default = part.default;
  } else if (matches(rule, value)) rule.default = value;
  else if (matches(rule, value, true)) {
    // Generators write defaults that miss their format, such as a time without a time zone.
    warn([...path, 'default'], `this default is not filled in, because ${problemWith(rule, value)}`);
  } else if (value !== null) {
    // Null is how generators mark a field that may be absent. Any other value is checked once all defaults are known.
    rule.default = value;
  }
}

/** Returns the values that a schema allows, each with its position. */
function choicesOf({ source, path }: SchemaNode): [unknown, SchemaPath][] {
  if (source.const !== undefined) return [[source.const, [...path, 'const']]];
  return Array.isArray(source.enum) ? source.enum.map((value, index) => [value, [...path, 'enum', index]]) : [];
}

function readChoices(node: SchemaNode, report: ReportFault): void {
  const { rule, source, path } = node;
  const list = source.enum;
  if (list !== undefined && !(Array.isArray(list) && list.length > 0)) {
    report([...path, 'enum'], 'must be a list of at least one value');
  }
  const problem = problemOf(() => {
    const values = choicesOf(node).map(([value]) => value);
    if (values.length > 0) allow(rule, values);
    if (source.const === undefined || !Array.isArray(list) || list.map(keyOf).includes(keyOf(source.const))) return;
    report([...path, 'const'], 'is not listed in "enum"');
  });
  if (problem !== undefined) report(path, problem);
}

/** Checks the allowed values, and replaces them with their form with defaults, in which requests are compared. */
function checkChoices(node: SchemaNode, report: ReportFault): void {
  const { allowed, ...rest } = node.rule;
  if (allowed === undefined) return;
  const values: unknown[] = [];
  for (const [value, path] of choicesOf(node)) {
    const problem = problemOf(() => values.push(new Normalization({ subject: 'the value' }).apply(rest, value)));
    if (problem !== undefined) report(path, problem);
  }
  allow(node.rule, values);
}
