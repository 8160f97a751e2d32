import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';
import { namedToken } from '../access/secured-daemon.js';

export const jwtOf = (sub: unknown, more: object = {}): string => signWithSecret({ sub, ...more });

/** Everyone may subscribe, so that only `perUser` keeps the users apart. The token `backend` may also provide. */
export const access = {
  roles: {
    user: { subscribe: 'all', groups: 'all' },
    backend: { subscribe: 'all', provide: 'all', admin: ['view', 'reload'] },
  },
  tokens: [namedToken('backend')],
  jwt: { secret: SECRET, defaultRole: 'user' },
  anonymous: 'user',
};

/** Each token with its user. The third is a JWT that is named like the backend's token. */
export const USERS = [
  [jwtOf('ada'), 'ada'],
  [jwtOf('bob'), 'bob'],
  [jwtOf('backend'), 'backend'],
  ['backend', 'token:backend'],
] as const;
export const [[ADA], [BOB]] = USERS;

export const userIn = ({ params }: { readonly params: unknown }): string => (params as { user: string }).user;

/** A real dispatcher with the roles above. */
export class Shop {
  private constructor(
    private readonly t: TestContext,
    readonly local: InProcessDaemon,
    private readonly settings: object,
  ) {}

  static async start(t: TestContext, services: object[], more: object = {}): Promise<Shop> {
    const settings = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', drain: '50ms', access, ...more };
    return new Shop(t, await InProcessDaemon.start(t, services, settings), settings);
  }

  async client(token: string | (() => string)) {
    const client = await connect(this.local.address, { ...quiet, token });
    this.t.after(() => client.close());
    return client;
  }

  async provider() {
    const provider = await connectProvider(this.local.address, { ...quiet, token: 'backend' });
    this.t.after(() => provider.close());
    return provider;
  }

  reload(services: object[], more: object = {}) {
    this.local.write({ ...this.settings, ...more, services });
    return this.local.daemon.reloadOrThrow();
  }

  url(path: string): string {
    return this.local.dispatcher.httpAddress + path;
  }

  /** Returns the body of a success, or else the status and the error code. A body makes the request a POST. */
  async fetch(token: string, path: string, body?: string, more: object = {}): Promise<string> {
    const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }), ...more };
    const response = await fetch(this.url(path), { headers, ...(body !== undefined && { method: 'POST', body }) });
    const text = await response.text();
    return response.ok ? text : `${response.status} ${JSON.parse(text).error.code}`;
  }
}
