import type { Principal } from '../access/access.js';
import type { Caller } from '../admin/index.js';

/** Somebody who came in with a name and a password. */
export interface RemoteLogin {
  readonly name: string;
  readonly principal: Principal;
}

/** A request below `/api/` of somebody who has logged in so. */
export interface ApiRequest {
  readonly method: string;
  /** The parts behind `/api/`, as they came. */
  readonly path: readonly string[];
  readonly query: URLSearchParams;
  readonly body: string;
  readonly caller: Caller;
  readonly login: RemoteLogin;
}

export interface ApiResponse {
  readonly status: number;
  /** JSON, or nothing. */
  readonly body: string;
}

/**
 * The API of another product at the same paths, for its tools. They log in with a name and a password (HTTP Basic); whoever shows a
 * token or nothing gets the views of the dispatcher.
 */
export interface RemoteApi {
  /** Undefined: he is not let in. */
  logIn(name: string, password: string, address: string): Promise<RemoteLogin | undefined>;
  answer(question: ApiRequest): Promise<ApiResponse>;
}

/** Name and password of a request; undefined: it has none. */
export function credentialsOf(authorization = ''): readonly [name: string, password: string] | undefined {
  const [, encoded] = /^Basic +([A-Za-z0-9+/_=-]*) *$/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const text = Buffer.from(encoded, 'base64').toString();
  const at = text.indexOf(':');
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}
