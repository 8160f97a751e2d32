import { payload } from '@trunkline/proto/internal';
import type { AccessRole } from '../../access/role.js';
import type { EmbeddedSchema } from '../../params/embedded-schema.js';
import type { Configuration } from '../../routing/configuration.js';
import { type ApiObject, type ClientApi, errorSchema, json } from '../open-api.js';
import { ANY, type Schemas, schemasOf } from './open-api-schemas.js';
import { optionSchemas, optionsOf, type Verb } from './options.js';
import { namesOf } from './targets.js';

/**
 * Maximum number of services, and of queues, that get paths of their own. The generic paths describe the others.
 * @limit Services, and queues, in `/openapi.json` | {count} each | Generic paths describe the rest.
 */
const MAX_NAMED = 1000;

const failure = { $ref: '#/components/responses/clientError' };
const binary = { 'application/octet-stream': {} };
const integers = { type: 'array', items: { type: 'integer' } };

const components = {
  responses: { clientError: { description: 'The request failed or timed out.', content: json(errorSchema) } },
  parameters: {
    ...Object.fromEntries(
      Object.entries(optionSchemas).map(([name, { description, ...schema }]) => [
        name,
        { name, in: 'query', description, schema },
      ]),
    ),
    lastEventId: header('Last-Event-ID', 'ID of the event after which to resume.'),
    executionKey: header('Idempotency-Key', 'Key with which a retry joins the run of a call. A command requires it.'),
    idempotencyKey: header(
      'Idempotency-Key',
      'Message ID. A repeated request is stored once, and other content gets 422.',
    ),
  },
};

const answer = ({ body }: Schemas) => ({
  200: {
    description: 'The body of the response, with the content type that the provider gave it.',
    headers: { 'Trunkline-Status': { schema: { enum: ['live', 'stale'] } } },
    content: body === undefined ? { '*/*': {} } : json(body),
  },
  204: { description: 'The stream completed without a response, or the table has no matching key.' },
  default: failure,
});

function header(name: string, description: string): ApiObject {
  return { name, in: 'header', description, schema: { type: 'string' } };
}

const reference = (name: string): ApiObject => ({ $ref: `#/components/parameters/${name}` });
const options = (verb: Verb): ApiObject[] => optionsOf[verb].map(reference);

function pathParameter(name: string): ApiObject {
  return { name, in: 'path', required: true, description: `Code or name of the ${name}.`, schema: { type: 'string' } };
}

/** Describes params as one `params.NAME` for each field of the schema, or else as one JSON text. */
function queryParams({ schema, fields }: EmbeddedSchema): ApiObject[] {
  if (fields.length === 0) {
    const description = 'The params as JSON. Alternatively, give each field as params.NAME=TEXT.';
    return [{ name: 'params', in: 'query', description, content: json(schema) }];
  }
  return fields.map((field) => ({
    name: `params.${field.name}`,
    in: 'query',
    required: field.isRequired,
    ...(field.isObject ? { content: json(field.schema as ApiObject) } : { schema: field.schema }),
  }));
}

const paramsBody = ({ schema }: EmbeddedSchema): ApiObject => ({
  description: 'The params.',
  content: { ...json(schema), ...binary },
});

/** Describes the paths of one service. `suffix` makes the operation IDs unique. */
function servicePaths(segment: string, suffix: string, schemas: Schemas, given: ApiObject[]): [string, ApiObject][] {
  const { params } = schemas;
  const operation = (verb: Verb, summary: string, parameters: ApiObject[]) => ({
    operationId: `${verb}Service${suffix}`,
    summary,
    parameters: [...given, ...parameters, ...options(verb)],
    responses: answer(schemas),
  });
  const stream = {
    ...operation('stream', 'Subscribes to a stream.', [...queryParams(params), reference('lastEventId')]),
    responses: {
      200: { description: 'Messages and events.', content: { 'text/event-stream': {}, 'application/x-ndjson': {} } },
      204: { description: 'The client has already received the end of the stream.' },
      default: failure,
    },
  };
  return [
    [`/services/${segment}/stream`, { get: stream }],
    [`/services/${segment}/value`, { get: operation('value', 'Returns the current value.', queryParams(params)) }],
    [
      `/services/${segment}/request`,
      {
        post: {
          ...operation('request', 'Returns the final response.', [reference('executionKey')]),
          requestBody: paramsBody(params),
        },
      },
    ],
  ];
}

/** A service of commands has only this path. */
function commandPaths(segment: string, suffix: string, schemas: Schemas, isIdempotent: boolean): [string, ApiObject][] {
  const rerun = isIdempotent ? ' If that is unknown or no longer kept, the idempotent handler runs again.' : '';
  const error = (description: string) => ({ description, content: json(errorSchema) });
  const notStarted = error('This attempt has not started, and can be repeated.');
  const key = {
    ...header(
      'Idempotency-Key',
      `Key of the command, such as a UUID. For five minutes, the same user's repeated key gets the first outcome.${rerun}`,
    ),
    required: true,
    schema: { type: 'string', minLength: 1, maxLength: payload.MAX_EXECUTION },
  };
  const post = {
    operationId: `commandService${suffix}`,
    summary: `Sends a command, which ${isIdempotent ? 'takes effect' : 'starts'} at most once, and returns its answer.`,
    parameters: [key, ...options('request')],
    requestBody: paramsBody(schemas.params),
    responses: {
      ...answer(schemas),
      204: { description: 'The command has completed, and a filter hides its answer.' },
      429: notStarted,
      502: error('The handler has failed, or with OUTCOME_UNKNOWN, may have run.'),
      503: notStarted,
    },
  };
  return [[`/services/${segment}/request`, { post }]];
}

const postedBody = ({ body = {} }: Schemas): ApiObject => ({
  required: true,
  content: { ...json(body), 'application/x-ndjson': {}, ...binary },
});

/** A push to a per-user service names its user, whereas the dispatcher sets the user of every other request. */
function withUser(params: EmbeddedSchema): EmbeddedSchema {
  const schema = { type: 'string', minLength: 1, description: 'The user who receives the event. Required.' };
  return { ...params, fields: [...params.fields, { name: 'user', schema, isRequired: true, isObject: false }] };
}

function pushPath(segment: string, suffix: string, schemas: Schemas, given: ApiObject[]): [string, ApiObject] {
  const integer = { type: 'integer' };
  const properties = { accepted: integer, subscribed: integer, sequence: integer, sequences: integers };
  // The lines of NDJSON can have their own params.
  const optional = queryParams(schemas.params).map((parameter) => ({ ...parameter, required: false }));
  const post = {
    operationId: `publishToService${suffix}`,
    summary: 'Pushes one event, or one event for each line of NDJSON.',
    parameters: [...given, ...optional, ...options('push')],
    requestBody: postedBody(schemas),
    responses: {
      200: { description: 'The events are accepted.', content: json({ type: 'object', properties }) },
      default: failure,
    },
  };
  return [`/services/${segment}/publish`, { post }];
}

function queuePath(segment: string, suffix: string, schemas: Schemas, given: ApiObject[]): [string, ApiObject] {
  const stored = { type: 'object', properties: { sequence: { type: 'integer' }, sequences: integers } };
  const post = {
    operationId: `publishToQueue${suffix}`,
    summary: 'Stores one message, or one message for each line of NDJSON.',
    parameters: [...given, reference('idempotencyKey'), ...options('publish')],
    requestBody: postedBody(schemas),
    responses: { 201: { description: 'The messages are stored.', content: json(stored) }, default: failure },
  };
  return [`/queues/${segment}`, { post }];
}

/** Describes the paths for plain HTTP clients, with separate paths for the services and queues that a role may use. */
export function clientPaths(configuration: Configuration, role: AccessRole | undefined): ClientApi {
  const names = namesOf(configuration);
  const segmentOf = (verb: 'subscribe' | 'publish', name: string, code: number) =>
    names[verb].get(name) === code && !/^(\d+|\.\.?)$/.test(name) ? encodeURIComponent(name.toWellFormed()) : `${code}`;
  const services = configuration.services
    .filter(({ from, to }) => from === to && role?.allows('subscribe', from))
    .slice(0, MAX_NAMED);
  const pushed = configuration.services
    .filter(({ from, to, push }) => push && from === to && role?.allows('provide', from))
    .slice(0, MAX_NAMED);
  const queues = configuration.queues.filter(({ code }) => role?.allows('publish', code)).slice(0, MAX_NAMED);
  const of = schemasOf(configuration);
  const paths = [
    ...servicePaths('{service}', '', ANY, [pathParameter('service')]),
    pushPath('{service}', '', ANY, [pathParameter('service')]),
    queuePath('{queue}', '', ANY, [pathParameter('queue')]),
    ...services.flatMap((service) => {
      const segment = segmentOf('subscribe', service.name, service.from);
      const schemas = of(service.from, service.params);
      return service.kind === 'command'
        ? commandPaths(segment, `${service.from}`, schemas, service.idempotent === true)
        : servicePaths(segment, `${service.from}`, schemas, []);
    }),
    ...pushed.map(({ name, from: code, params, perUser }) => {
      const schemas = of(code, params);
      const posted = perUser ? { ...schemas, params: withUser(schemas.params) } : schemas;
      return pushPath(segmentOf('subscribe', name, code), `${code}`, posted, []);
    }),
    ...queues.map(({ name, code }) => queuePath(segmentOf('publish', name, code), `${code}`, of(code), [])),
  ];
  const described = [
    ...[...services, ...pushed].map(({ from, params }) => of(from, params)),
    ...queues.map(({ code }) => of(code)),
  ];
  const schemas = Object.fromEntries(described.flatMap((each) => each.components));
  return { paths: Object.fromEntries(paths), components: { ...components, schemas } };
}
