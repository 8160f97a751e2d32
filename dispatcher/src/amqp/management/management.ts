import { shown, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { actorOf, auditSubjectOf, authorize, callerAtQueue, checkUnfiltered } from '../../admin/caller.js';
import { type Fields, type Inputs, readInputs } from '../../admin/input.js';
import type { ApiRequest, ApiResponse, RemoteApi, RemoteLogin } from '../../http/management-api.js';
import { isObject } from '../../options/json.js';
import type { Broker } from '../broker/broker.js';
import { PermissionError } from '../broker/names.js';
import type { BrokerOperator } from '../broker/operator.js';
import { AmqpError } from '../codec/reply.js';
import { logIn } from '../login.js';
import { brokerNodes } from './broker-nodes.js';
import {
  Created,
  HealthCheckError,
  type ManagementContext,
  type ManagementOperation,
  type ManagementResult,
  NotFoundError,
} from './operation.js';
import { routes } from './routes.js';

/** Implements the subset of RabbitMQ's HTTP management API that its tools need. */
export class ManagementApi implements RemoteApi {
  constructor(
    private readonly broker: Broker,
    private readonly operator: BrokerOperator,
    private readonly subject: ManagementContext,
  ) {}

  logIn(user: string, password: string, peer: string): Promise<RemoteLogin | undefined> {
    return logInManagementClient(this.subject, user, password, peer);
  }

  async answer(request: ApiRequest): Promise<ApiResponse> {
    try {
      return await this.run(request);
    } catch (error) {
      return errorResponse(error);
    }
  }

  private async run(request: ApiRequest): Promise<ApiResponse> {
    const { method, path, caller, login } = request;
    // RabbitMQ ignores a trailing slash.
    const parts = (path.at(-1) === '' ? path.slice(0, -1) : path).map(decoded);
    const route = routes.find(({ parts: wanted }) => fits(wanted, parts));
    const operation = route?.methods[method === 'HEAD' ? 'GET' : method];
    if (route === undefined) throw new NotFoundError();
    if (operation === undefined) return failure(405, 'method_not_allowed', `${method} is not supported for this path`);
    const names = parts.filter((_, index) => route.parts[index] === '*');
    const note = (result: string) => {
      if (operation.right === 'view' && result !== 'FORBIDDEN' && result !== 'UNAUTHENTICATED') return;
      const who = auditSubjectOf({ ...caller, name: login.name });
      this.subject.core.audit.noteAction(who, `${method} ${route.parts.join('/')}`, names.join(' '), result);
    };
    try {
      const result = await this.perform(operation, request, names, route.parts[0] === 'definitions');
      note('ok');
      if (result instanceof Created) return { status: 201, body: '', headers: { location: result.location } };
      if (typeof result === 'number') return { status: result, body: '' };
      return { status: 200, body: typeof result === 'string' ? result : validJson(result) };
    } catch (error) {
      note(resultOf(error));
      throw error;
    }
  }

  /** @param isText Whether the operation parses the body itself. */
  private perform(
    operation: ManagementOperation,
    { query, body, caller, login: user, reason }: ApiRequest,
    names: readonly string[],
    isText: boolean,
  ): ManagementResult | Promise<ManagementResult> {
    const { broker, subject } = this;
    const read = () => ({ ...Object.fromEntries(query), ...(isText || body === '' ? {} : objectOf(body)) });
    const atQueue = operation.staysInQueue === undefined ? caller : callerAtQueue(caller, this.codeOf(names));
    const acting = atQueue !== caller && operation.staysInQueue!(read()) ? atQueue : caller;
    const { role } = actorOf(acting);
    const isOpenCheck = operation.isHealthCheck === true && caller.barred === 'noAdminToken';
    if (!isOpenCheck) authorize(acting, operation.right);
    if (operation.ignoresFilter === true) checkUnfiltered(role, operation.right);
    const given = read();
    const inputs = operation.inputs ?? {};
    const fields = readInputs(inputs, coerceFields(inputs, given));
    const operator = this.operator.actingAs({ name: user.name, role });
    const enter = (vhost: string) => {
      const host = broker.vhosts.get(vhost);
      if (host === undefined) throw new NotFoundError();
      return { host, user: operator.access.enter(vhost) };
    };
    const nodes = brokerNodes(subject);
    return operation.run({ broker, operator, subject, nodes, names, fields, body, reason, user, caller, enter });
  }

  /** Returns the service code of the queue in a request's path. */
  private codeOf([vhost = '', name = '']: readonly string[]): number | undefined {
    return this.broker.vhosts
      .get(vhost)
      ?.queues.get(name)
      ?.levels.find(({ priority }) => priority === 0)?.code;
  }
}

/** Returns the result code of a failed request for the audit log. */
function resultOf(error: unknown): string {
  if (error instanceof PermissionError) return 'FORBIDDEN';
  return error instanceof TrunklineError ? error.code : error instanceof AmqpError ? error.reply : 'NOT_FOUND';
}

/** Authenticates a management API client. Resolves with undefined if authentication fails. */
export function logInManagementClient(
  { authenticator }: ManagementContext,
  user: string,
  password: string,
  peer: string,
): Promise<RemoteLogin | undefined> {
  return logIn(authenticator, { mechanism: 'PLAIN', user, password, peer, address: peer });
}

const fits = (wanted: readonly string[], parts: readonly string[]): boolean =>
  wanted.length === parts.length && wanted.every((part, index) => part === '*' || part === parts[index]);

/** @throws TrunklineError PARAMS_INVALID */
function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw new TrunklineError('PARAMS_INVALID', `the path segment ${shown(part)} has invalid percent-encoding`);
  }
}

/** @throws TrunklineError PARAMS_INVALID */
function objectOf(body: string): Fields {
  try {
    const value: unknown = JSON.parse(body);
    if (isObject(value)) return value as Fields;
  } catch {
    // Invalid JSON gets the same error as a non-object, thrown below.
  }
  throw new TrunklineError('PARAMS_INVALID', 'the request body must be a JSON object');
}

/** Coerces numbers and booleans that clients send as strings, and treats null fields as omitted. */
function coerceFields(inputs: Inputs, given: Fields): Fields {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(given)) {
    const type = Object.hasOwn(inputs, name) ? inputs[name]!.type : undefined;
    if (value === null) continue;
    if (type === 'boolean' && (value === 'true' || value === 'false')) fields[name] = value === 'true';
    else if (type === 'integer' && typeof value === 'string' && /^-?\d{1,15}$/.test(value))
      fields[name] = Number(value);
    else fields[name] = value;
  }
  return fields;
}

function errorResponse(error: unknown): ApiResponse {
  if (error instanceof HealthCheckError) return { status: 503, body: writeJson(error.body)! };
  if (error instanceof NotFoundError) return failure(404, 'Object Not Found', 'Not Found');
  if (error instanceof AmqpError) {
    const reason = `${error.code} ${error.message}`;
    return error.reply === 'ACCESS_REFUSED'
      ? failure(401, 'not_authorised', reason)
      : failure(400, 'bad_request', reason);
  }
  if (!(error instanceof TrunklineError)) throw error;
  const { code, message } = error;
  if (code === 'LIMIT_EXCEEDED' && error.retryable) {
    return { ...failure(503, 'service_unavailable', message), headers: { 'retry-after': '1' } };
  }
  const isAuthError = code === 'UNAUTHENTICATED' || code === 'FORBIDDEN';
  return isAuthError ? failure(401, 'not_authorised', message) : failure(400, 'bad_request', message);
}

export function failure(status: number, error: string, reason: string): ApiResponse {
  return { status, body: validJson({ error, reason }) };
}

/**
 * Writes a response body. Binary routing keys and IDs contain lone surrogates, which some JSON parsers reject, so each is
 * replaced with U+FFFD.
 */
function validJson(value: unknown): string {
  return writeJson(value)!.replace(/\\\\|\\ud[89a-f][0-9a-f]{2}/g, (found) => (found.length === 2 ? found : '\ufffd'));
}
