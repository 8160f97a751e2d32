import { shown, TrunklineError, writeJson } from '@trunkline/proto';
import { authorize } from '../../admin/index.js';
import { type Fields, type Inputs, readInputs } from '../../admin/input.js';
import type { ApiRequest, ApiResponse, RemoteApi, RemoteLogin } from '../../http/management-api.js';
import type { Broker } from '../broker/broker.js';
import type { BrokerUser } from '../broker/names.js';
import type { BrokerOperator } from '../broker/operator.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import { AmqpError } from '../codec/reply.js';
import type { AmqpUser } from '../connection/connection-settings.js';
import { logIn } from '../login.js';
import { Created, HealthCheckError, type ManagementContext, NotFoundError } from './operation.js';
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

  private async run({ method, path, query, body, caller, login }: ApiRequest): Promise<ApiResponse> {
    const { broker, operator, subject } = this;
    // RabbitMQ ignores a trailing slash.
    const parts = (path.at(-1) === '' ? path.slice(0, -1) : path).map(decoded);
    const route = routes.find(({ parts: wanted }) => fits(wanted, parts));
    const operation = route?.methods[method === 'HEAD' ? 'GET' : method];
    if (route === undefined) throw new NotFoundError();
    if (operation === undefined) return failure(405, 'method_not_allowed', `${method} is not supported for this path`);
    const user = login;
    const names = parts.filter((_, index) => route.parts[index] === '*');
    const action = `${method} ${route.parts.join('/')}`;
    const note = (result: string) => {
      const { name, role } = login.principal;
      const who = { session: 0, name: name || login.name, role: role.name, address: caller.address ?? '' };
      if (operation.right !== 'view') subject.core.audit.note(who, action, names.join(' '), result);
    };
    try {
      authorize(caller, operation.right, subject.tokens);
      const isText = route.parts[0] === 'definitions';
      const given = { ...Object.fromEntries(query), ...(isText || body === '' ? {} : objectOf(body)) };
      const inputs = operation.inputs ?? {};
      const fields = readInputs(inputs, coerceFields(inputs, given));
      const enter = (vhost: string) => enterAs(broker, user, vhost);
      const result = await operation.run({ broker, operator, subject, names, fields, body, user, caller, enter });
      note('ok');
      if (result instanceof Created) return { status: 201, body: '', headers: { location: result.location } };
      if (typeof result === 'number') return { status: result, body: '' };
      return { status: 200, body: typeof result === 'string' ? result : validJson(result) };
    } catch (error) {
      note(error instanceof TrunklineError ? error.code : error instanceof AmqpError ? error.reply : 'NOT_FOUND');
      throw error;
    }
  }
}

/** Authenticates a management API client. Resolves with undefined if authentication fails. */
export async function logInManagementClient(
  { authenticator, core }: ManagementContext,
  user: string,
  password: string,
  peer: string,
): Promise<RemoteLogin | undefined> {
  const found = await logIn(authenticator, core.log, { mechanism: 'PLAIN', user, password, peer });
  return found;
}

const fits = (wanted: readonly string[], parts: readonly string[]): boolean =>
  wanted.length === parts.length && wanted.every((part, index) => part === '*' || part === parts[index]);

/** @throws NotFoundError, or AmqpError ACCESS_REFUSED if the user has no access to the virtual host. */
function enterAs(
  { vhosts }: Broker,
  user: AmqpUser,
  vhost: string,
): { readonly host: VirtualHost; readonly user: BrokerUser } {
  const host = vhosts.get(vhost);
  if (host === undefined) throw new NotFoundError();
  const { role } = user.principal;
  const allows: BrokerUser['allows'] = (right, name) => role.allowsIn(vhost, right, name);
  if (role.mayEnter(vhost)) return { host, user: { name: user.name, connection: undefined, allows } };
  throw new AmqpError('ACCESS_REFUSED', `access to vhost '${vhost}' refused for user '${user.name}'`);
}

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
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Fields;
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
