import { isObject } from '../params/rule.js';
import type { Dictionary } from './dictionary.js';
import type { JsonDocument } from './document.js';
import { hint, type Path } from './problems.js';
import { TEMPLATE_FIELD } from './source-input.js';

const SCALAR_TYPES: readonly unknown[] = ['string', 'number', 'integer', 'boolean'];

const fieldsOf = (template: unknown): string[] =>
  typeof template === 'string' ? [...template.matchAll(TEMPLATE_FIELD)].flatMap(([, , name]) => name ?? []) : [];

/** Returns the only values that a param's schema allows, or undefined if the schema does not list them. */
function choicesOf(schema: Dictionary): readonly unknown[] | undefined {
  if (schema.const !== undefined) return [schema.const];
  return Array.isArray(schema.enum) ? schema.enum : undefined;
}

function isScalar(schema: Dictionary): boolean {
  const choices = choicesOf(schema);
  if (choices !== undefined) return choices.every((value) => typeof value !== 'object');
  return [schema.type].flat().every((type) => SCALAR_TYPES.includes(type));
}

/** Whether the author of a param's schema has decided which strings it allows. */
function isRestricted(schema: Dictionary): boolean {
  if (choicesOf(schema) !== undefined || ![schema.type].flat().includes('string')) return true;
  return typeof schema.pattern === 'string' && /^\^.*\$$/s.test(schema.pattern);
}

/** Checks the templates of one service against its params schema, so that every valid request can fill them. */
export class TemplateCheck {
  private readonly properties: Dictionary;
  private readonly required: readonly unknown[];

  constructor(
    private readonly document: JsonDocument,
    params: unknown,
  ) {
    const { properties, required } = isObject(params) ? params : ({} as Dictionary);
    this.properties = isObject(properties) ? properties : {};
    this.required = Array.isArray(required) ? required : [];
  }

  /** Checks a string template, and returns the params that it names. */
  text(at: Path, template: unknown): string[] {
    const names = fieldsOf(template);
    for (const name of names) this.param(at, name);
    return names;
  }

  /** Checks a JSON template. Its params must be part of the topic, because only the topic identifies incoming data. */
  message(at: Path, template: unknown, inTopic: readonly string[]): void {
    if (template === undefined) return;
    if (typeof template !== 'object' || template === null) {
      this.document.report(at, 'must be a JSON object or array');
      return;
    }
    const names = this.tree(at, template, inTopic);
    if (!names.includes('$topics') && !inTopic.every((name) => names.includes(name))) {
      this.document.report(at, 'the message must contain "{$topics}", or every param that "topic" names');
    }
  }

  private tree(at: Path, node: unknown, inTopic: readonly string[]): string[] {
    if (typeof node === 'object' && node !== null) {
      const entries = Array.isArray(node) ? [...node.entries()] : Object.entries(node);
      return entries.flatMap(([key, child]) => {
        if (fieldsOf(key).length > 0) this.document.report([...at, key], 'a key cannot contain params', 'key');
        return this.tree([...at, key], child, inTopic);
      });
    }
    const names = fieldsOf(node);
    for (const name of names) {
      if (name === '$topics') {
        if (node !== '{$topics}') this.document.report(at, '{$topics} is a list, so it must be the whole string');
      } else if (name !== '$id' && this.param(at, name) !== undefined && !inTopic.includes(name)) {
        this.document.report(at, `{${name}} must also appear in "topic", which tells the streams apart`);
      }
    }
    return names;
  }

  command(at: Path, [program, ...args]: readonly unknown[]): void {
    if (program === '' || fieldsOf(program).length > 0) {
      this.document.report([...at, 0], 'must be the name or path of a program, without params');
    }
    for (const [index, argument] of args.entries()) {
      for (const name of fieldsOf(argument)) {
        const schema = this.param([...at, index + 1], name);
        if (schema === undefined || isRestricted(schema)) continue;
        this.document.report(
          [...at, index + 1],
          `subscribers could pass any text as {${name}}, such as the path of any file; restrict the param with "enum", or with a "pattern" that starts with ^ and ends with $`,
        );
      }
    }
  }

  /** Returns the schema of a param that a template names, or reports why the template cannot use the param. */
  private param(at: Path, name: string): Dictionary | undefined {
    const { properties, document } = this;
    const schema = Object.hasOwn(properties, name) ? properties[name] : undefined;
    if (!isObject(schema)) {
      const advice = hint(name, Object.keys(properties)) || `; write {{${name}}} for the literal text`;
      document.report(at, `the param "${name}" is not declared in the service's params.properties${advice}`);
    } else if (schema.default === undefined && !this.required.includes(name)) {
      document.report(at, `the param "${name}" must be listed in params.required or have a default`);
    } else if (!isScalar(schema)) {
      document.report(at, `the param "${name}" must have the type string, number, integer or boolean`);
    } else return schema;
    return undefined;
  }
}
