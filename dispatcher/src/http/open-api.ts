import { actions, everyInput, nodeInput, views } from '../admin/index.js';
import type { Inputs } from '../admin/input.js';
import type { View } from '../admin/operation.js';

type ApiObject = Readonly<Record<string, unknown>>;

const schemaOf = ({ required: _, description, ...schema }: Inputs[string]): ApiObject => ({ description, ...schema });
const json = (schema: ApiObject): ApiObject => ({ 'application/json': { schema } });
const ok = (schema: ApiObject): ApiObject => ({
  200: { description: 'The answer.', content: json(schema) },
  ...refusals,
});

const errorSchema = {
  type: 'object',
  required: ['error'],
  properties: {
    error: {
      type: 'object',
      required: ['code', 'message'],
      properties: { code: { type: 'string' }, message: { type: 'string' }, retryable: { type: 'boolean' } },
    },
  },
};
const refusals = Object.fromEntries(
  Object.entries({ 400: 'The question is wrong.', 401: 'A token is needed.', 403: 'The caller may not do this.' }).map(
    ([status, description]) => [status, { description, content: json(errorSchema) }],
  ),
);

type RowMembers = NonNullable<View['columns']>;

/** The rows of a list: what their members are. */
function listSchema(columns: RowMembers): ApiObject {
  const member = ({ type, description }: RowMembers[string]) => ({ type, description });
  const properties = Object.fromEntries(Object.entries(columns).map(([name, column]) => [name, member(column)]));
  return {
    type: 'object',
    required: ['items', 'total'],
    properties: {
      items: { type: 'array', items: { type: 'object', properties } },
      total: { type: 'integer', description: 'Rows that match, on all pages.' },
      next: { type: 'string', description: 'The "after" of the following page, if there is one.' },
      missing: { type: 'array', description: 'In a cluster: nodes that have not answered.' },
      reach: { type: 'integer', description: 'In a cluster: rows that a number in "after" reaches.' },
    },
  };
}

/** Describes the port to programs. It is made of the tables that answer, and of the schemas that check what is asked. */
export function openApi(version: string): ApiObject {
  const paths: Record<string, ApiObject> = {};
  for (const [name, { summary, inputs, columns }] of Object.entries(views)) {
    const parameters = Object.entries({ ...inputs, ...everyInput, ...nodeInput } as Inputs).map(([input, schema]) => ({
      name: input,
      in: 'query',
      required: schema.required === true,
      // any JSON value is written as JSON
      ...(schema.type === undefined ? { content: json(schemaOf(schema)) } : { schema: schemaOf(schema) }),
    }));
    const answer = columns === undefined ? { type: 'object' } : listSchema(columns);
    paths[`/api/${name}`] = { get: { operationId: name, summary, parameters, responses: ok(answer) } };
  }
  const bodies = Object.entries(actions).map(([name, { summary, inputs }]) => ({
    title: name,
    description: summary,
    type: 'object',
    required: ['do', ...Object.keys(inputs).filter((input) => inputs[input]!.required === true)],
    properties: {
      do: { const: name },
      ...Object.fromEntries(
        Object.entries({ ...inputs, ...nodeInput } as Inputs).map(([input, schema]) => [input, schemaOf(schema)]),
      ),
    },
  }));
  const requestBody = { required: true, content: json({ oneOf: bodies }) };
  const summary = 'Does something to the dispatcher.';
  paths['/api/do'] = { post: { operationId: 'do', summary, requestBody, responses: ok({ type: 'object' }) } };
  return {
    openapi: '3.1.0',
    info: { title: 'Trunkline dispatcher', version },
    paths,
    components: { securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
    security: [{}, { token: [] }],
  };
}
