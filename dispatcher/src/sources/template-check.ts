import { hint } from '../options/hint.js';
import type { Path } from '../options/json.js';
import { ParamsSchema } from '../params/params-schema.js';
import type { Rule } from '../params/rule.js';
import { always, fieldNamesOf, typesOf } from '../params/shape.js';
import { TEMPLATE_FIELD, TIME_FORMATS, timeFieldOf } from './template-fields.js';

export interface Problems {
  report(at: Path, message: string, place?: 'value' | 'key'): void;
  warn?(at: Path, message: string): void;
}

/** @limit Offset of `$now` in a template | {ms} | The configuration is invalid. */
const MAX_OFFSET = 36_525 * 86_400_000;
/** Matches text that was probably meant as a time, and that is no field. */
const LIKE_TIME = /\{\$now[+:-][^{}]*\}/;
const TIME_FORMS = `write {$now}, with an optional offset and format as in {$now-1h:unix}; the formats are ${TIME_FORMATS.join(', ')}`;

const USER_ARGUMENT =
  "a user's name can be any text, such as the path of a file; let the program read it from TRUNKLINE_PARAMS";

const SCALAR_TYPES: readonly unknown[] = ['string', 'number', 'integer', 'boolean'];

export const fieldsOf = (template: unknown): string[] =>
  typeof template === 'string' ? [...template.matchAll(TEMPLATE_FIELD)].flatMap(([, , name]) => name ?? []) : [];

/** Like `fieldsOf`, without the times. */
export const paramsOf = (template: unknown): string[] => fieldsOf(template).filter((name) => !timeFieldOf(name));

const isScalar = (rule: Rule): boolean => typesOf(rule)?.every((type) => SCALAR_TYPES.includes(type)) === true;

/** Whether the author of a param's schema has decided which strings it allows. */
const isRestricted = (rule: Rule): boolean =>
  always(
    rule,
    ({ allowed, types, pattern, format }) =>
      allowed !== undefined ||
      types?.includes('string') === false ||
      format?.isPlain === true ||
      /^\^.*\$$/s.test(pattern?.text ?? ''),
  );

/** Checks the templates of one service against its params schema, so that every valid request can fill them. */
export class TemplateCheck {
  private readonly params: Rule;
  /** Whether a template of a per-user service has named the user. */
  namesUser = false;

  constructor(
    private readonly document: Problems,
    params: unknown,
    private readonly isPerUser = false,
  ) {
    // `checkParamsSchema` reports the errors in the schema.
    this.params = new ParamsSchema(params ?? {}, () => {}).rule;
  }

  /**
   * Checks a string template, and returns the params and fields that it names, except times.
   * @param fields The fields that the template may contain, such as `$cursor`. `$now` allows all forms of a time.
   */
  text(at: Path, template: unknown, fields: readonly string[] = []): string[] {
    this.times(at, template, fields.includes('$now'));
    return paramsOf(template).filter((name) => fields.includes(name) || this.param(at, name));
  }

  private times(at: Path, template: unknown, isAllowed: boolean): void {
    const { document } = this;
    for (const name of fieldsOf(template)) {
      const time = timeFieldOf(name);
      if (time === undefined) continue;
      if (!isAllowed) document.report(at, `{${name}} cannot be used here, because this text identifies a stream`);
      else if (Math.abs(time.offset) > MAX_OFFSET) document.report(at, `the offset of {${name}} exceeds 100 years`);
    }
    const literal = typeof template === 'string' && LIKE_TIME.exec(template.replaceAll(TEMPLATE_FIELD, ''));
    if (literal && isAllowed) document.warn?.(at, `${literal[0]} is sent literally; for a time, ${TIME_FORMS}`);
  }

  /** Like `text`, for a JSON template. */
  json(
    at: Path,
    node: unknown,
    fields: readonly string[],
    visit?: (at: Path, names: string[]) => void,
    isInArray = false,
  ): string[] {
    if (typeof node === 'object' && node !== null) {
      const isArray = Array.isArray(node);
      return (isArray ? [...node.entries()] : Object.entries(node)).flatMap(([key, child]) => {
        if (fieldsOf(key).length > 0) this.document.report([...at, key], 'a key cannot contain params', 'key');
        return this.json([...at, key], child, fields, visit, isInArray || isArray);
      });
    }
    const names = this.text(at, node, fields);
    const single = names.find((name) => name === '$topic' || name === '$key');
    if (single !== undefined && !isInArray)
      this.document.report(at, `{${single}} must be inside an array element, which is repeated`);
    visit?.(at, names);
    return names;
  }

  /** Checks a subscribe message. Its params must be part of the topic, because only the topic identifies incoming data. */
  message(at: Path, template: unknown, inTopic: readonly string[]): void {
    if (template === undefined) return;
    if (typeof template !== 'object' || template === null) {
      this.document.report(at, 'must be a JSON object or array');
      return;
    }
    const names = this.json(at, template, ['$topics', '$topic', '$id', '$now'], (place, found) => {
      for (const name of found.filter((one) => one[0] !== '$' && !inTopic.includes(one))) {
        this.document.report(place, `{${name}} must also appear in "topic", which tells the streams apart`);
      }
    });
    if (!names.includes('$topics') && !names.includes('$topic') && !inTopic.every((name) => names.includes(name))) {
      this.document.report(at, 'the message must contain "{$topics}", or every param that "topic" names');
    }
  }

  command(at: Path, [program, ...args]: readonly unknown[]): void {
    if (program === '' || fieldsOf(program).length > 0) {
      this.document.report([...at, 0], 'must be the name or path of a program, without params');
    }
    for (const [index, argument] of args.entries()) {
      this.times([...at, index + 1], argument, true);
      for (const name of paramsOf(argument)) {
        if (this.isPerUser && name === 'user') {
          this.document.report([...at, index + 1], USER_ARGUMENT);
          continue;
        }
        if (!this.param([...at, index + 1], name) || this.isAlways(name, isRestricted)) continue;
        this.document.report(
          [...at, index + 1],
          `subscribers could pass any text as {${name}}, such as the path of any file; restrict the param with "enum", or with a "pattern" that starts with ^ and ends with $`,
        );
      }
    }
  }

  /** Whether every alternative of the params schema declares a param with a rule that passes a test. */
  private isAlways(name: string, test: (rule: Rule) => boolean): boolean {
    return always(this.params, ({ properties }) => properties?.has(name) === true && test(properties.get(name)!));
  }

  /** Returns whether a template can use a param, and reports the reason if it cannot. */
  private param(at: Path, name: string): boolean {
    if (this.isPerUser && name === 'user') {
      this.namesUser = true;
      return true;
    }
    const { params, document } = this;
    const names = fieldNamesOf(params);
    const provides = ({ required, properties }: Rule) =>
      required?.includes(name) === true || properties?.get(name)?.default !== undefined;
    if (!names.includes(name) && /^\$now\b/.test(name)) {
      document.report(at, `{${name}} is not a valid time; ${TIME_FORMS}`);
    } else if (!names.includes(name)) {
      const advice = hint(name, names) || `; write {{${name}}} for the literal text`;
      document.report(at, `the param "${name}" is not declared in the service's params.properties${advice}`);
    } else if (!always(params, provides)) {
      document.report(at, `the param "${name}" must be listed in params.required or have a default`);
    } else if (!this.isAlways(name, isScalar)) {
      document.report(at, `the param "${name}" must have the type string, number, integer or boolean`);
    } else return true;
    return false;
  }
}
