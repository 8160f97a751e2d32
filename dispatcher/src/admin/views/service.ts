import { writeJson } from '@trunkline/proto/internal';
import { maxAdminCode } from '../../options/dead-letter-codes.js';
import type { Rule } from '../../params/rule.js';
import { choicesOf, descriptionOf, fieldsOf, typesOf } from '../../params/shape.js';
import { answerTime } from '../../routing/service.js';
import { deadLetterQueues } from '../dead-letter-queues.js';
import { invalid } from '../input.js';
import type { View } from '../operation.js';

/** One field of a service's params, with the references and unions of the schema resolved. */
export interface ParamsField {
  readonly name: string;
  readonly required: boolean;
  /** Undefined if the field can have any type. */
  readonly types?: readonly string[] | undefined;
  /** The only values that the field can have, if the schema lists them. */
  readonly choices?: readonly unknown[] | undefined;
  readonly default?: unknown;
  readonly description?: string | undefined;
}

/** What a client needs to know to use a service code. */
export type ServiceDescription =
  | {
      readonly kind: 'live';
      readonly name: string;
      readonly from: number;
      readonly to: number;
      readonly push?: true | undefined;
      readonly serves?: 'calls' | 'events' | 'commands' | undefined;
      /** How long a caller should wait, if the service has a deadline. */
      readonly answerTimeMs?: number | undefined;
      readonly params?: object | undefined;
      readonly fields?: readonly ParamsField[] | undefined;
    }
  | { readonly kind: 'queue'; readonly name: string; readonly holdsDeadLetters: boolean };

const describeFields = (params: Rule): ParamsField[] =>
  fieldsOf(params).map(({ name, rule, isRequired }) => ({
    name,
    required: isRequired,
    types: typesOf(rule),
    choices: choicesOf(rule),
    default: rule.default,
    description: descriptionOf(rule),
  }));

export const service: View = {
  right: 'view',
  at: 'queue',
  summary: 'The kind and name of a service code, and the params schema of a live service.',
  inputs: {
    code: { description: 'Service code.', type: 'integer', minimum: 1, maximum: maxAdminCode, required: true },
  },
  // Every node knows the live services, so their description does not depend on the home of the queues.
  isLocal: ({ registry }, { code }) => registry.service(code as number) !== undefined,
  async show(dispatcher, fields) {
    const code = fields.code as number;
    const { queues, registry } = dispatcher;
    const entry = registry.service(code) === undefined ? queues.stored(code) : queues.entry(code);
    if (entry !== undefined) {
      const holdsDeadLetters = deadLetterQueues(dispatcher).has(entry);
      return writeJson({ kind: 'queue', name: entry.declaration.name, holdsDeadLetters })!;
    }
    const service = registry.service(code) ?? invalid(`no service has the code ${code}`);
    const { paramsSchema } = service;
    const definition = service.definitionOf(code);
    const { name, from, to, push, serves, params, keep } = definition;
    return writeJson({
      kind: 'live',
      name,
      from,
      to,
      push,
      serves,
      answerTimeMs: answerTime(definition) || undefined,
      keep: keep.mode === 'none' ? undefined : keep.mode,
      params,
      fields: paramsSchema && describeFields(paramsSchema.rule),
    })!;
  },
};
