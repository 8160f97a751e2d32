import type { Principal } from '../access/access.js';
import type { Caller } from '../admin/index.js';

/** A user authenticated by name and password. */
export interface RemoteLogin {
  readonly name: string;
  readonly principal: Principal;
}

/** A request to `/api/` from a user authenticated by name and password. */
export interface ApiRequest {
  readonly method: string;
  /** The path segments after `/api/`, not yet percent-decoded. */
  readonly path: readonly string[];
  readonly query: URLSearchParams;
  readonly body: string;
  /** The `X-Reason` header, which explains to a client why its connection is closed. */
  readonly reason?: string | undefined;
  readonly caller: Caller;
  readonly login: RemoteLogin;
}

export interface ApiResponse {
  readonly status: number;
  /** JSON text, or empty. */
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/**
 * A third-party management API (RabbitMQ's) that shares the `/api/` paths. Requests with HTTP Basic credentials go to
 * this API. Requests with a bearer token or no credentials go to the dispatcher's own views.
 */
export interface RemoteApi {
  /** Authenticates a user. Resolves to undefined if the credentials are rejected. */
  logIn(name: string, password: string, address: string): Promise<RemoteLogin | undefined>;
  answer(question: ApiRequest): Promise<ApiResponse>;
}

/** Parses HTTP Basic credentials. Returns undefined if the header contains none. */
export function credentialsOf(authorization = ''): readonly [name: string, password: string] | undefined {
  const [, encoded] = /^Basic +([A-Za-z0-9+/_=-]*) *$/i.exec(authorization) ?? [];
  if (encoded === undefined) return undefined;
  const text = Buffer.from(encoded, 'base64').toString();
  const at = text.indexOf(':');
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}
