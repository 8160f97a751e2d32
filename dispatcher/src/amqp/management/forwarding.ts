import { TrunklineError } from '@trunkline/proto';
import type { Caller } from '../../admin/index.js';
import type { NodeCalls } from '../../cluster/rpc/node-calls.js';
import type { ApiResponse, RemoteApi, RemoteLogin } from '../../http/management-api.js';
import { isOpen } from '../../routing/plan/clients.js';
import { GUEST } from '../login.js';
import { failure, logInManagementClient } from './management.js';
import type { ManagementContext } from './operation.js';

/**
 * A management API request forwarded to the node that hosts the AMQP broker. That node checks the credentials again.
 */
interface ForwardedRequest {
  readonly name: string;
  readonly password: string;
  readonly method: string;
  readonly path: readonly string[];
  readonly query: string;
  readonly body: string;
  readonly reason?: string | undefined;
  readonly caller: Omit<Caller, 'principal'>;
}

/** Creates a management API that forwards every request to the cluster node that hosts the AMQP broker. */
export function forwardingManagementApi(subject: ManagementContext, calls: NodeCalls, home: () => string): RemoteApi {
  const passwords = new WeakMap<RemoteLogin, string>();
  return {
    async logIn(name, password, address) {
      const login = await logInManagementClient(subject, name, password, address);
      if (login !== undefined) passwords.set(login, password);
      return login;
    },
    async answer({ login, query, caller: { principal: _, ...caller }, ...rest }) {
      // Each node has its own admin token, so only this node can check it. `caller` carries the result.
      const shown = isOpen(subject.configuration)
        ? { name: GUEST, password: GUEST }
        : { name: login.name, password: passwords.get(login)! };
      const request: ForwardedRequest = { ...rest, ...shown, query: String(query), caller };
      try {
        return JSON.parse(await calls.callWithText(home(), 'management', JSON.stringify(request))) as ApiResponse;
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        return failure(503, 'service_unavailable', error.message);
      }
    },
  };
}

/** Serves the management API requests that other cluster nodes forward to the local broker, or rejects them without `api`. */
export function serveManagement(calls: NodeCalls, api: RemoteApi | undefined): void {
  calls.serveText('management', async (text) => {
    if (api === undefined) return JSON.stringify(failure(503, 'service_unavailable', 'the AMQP broker has stopped'));
    const { name, password, query, caller, ...rest } = JSON.parse(text) as ForwardedRequest;
    const login = await api.logIn(name, password, caller.address ?? '');
    if (login === undefined) return JSON.stringify(failure(401, 'not_authorised', 'Login failed'));
    const who = { login, caller: { ...caller, principal: login.principal } };
    return JSON.stringify(await api.answer({ ...rest, ...who, query: new URLSearchParams(query) }));
  });
}
