import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { AuditSubject } from '../access/audit.js';
import { type AccessRole, type Actor, FULL_ROLE, type Right } from '../access/role.js';

/** The client that sent an admin request, as identified by the listener that received the request. */
export interface Caller {
  readonly via: 'session' | 'http';
  /** Display name for logs: the session name or the remote address. */
  readonly name: string;
  /** Whether the caller presented one of the configured tokens. */
  readonly authenticated: boolean;
  /**
   * Whether the caller is a process on this machine. False for requests that a local proxy forwards, since those can
   * come from anywhere.
   */
  readonly local: boolean;
  /** The authenticated identity of the caller. */
  readonly principal?: Principal;
  /** Session ID, if the request arrived over a session. */
  readonly session?: number;
  readonly address?: string;
}

const ONLY_LISTED = 'has the permission "queues" only for the queues in its "adminQueues", and not for this action';

/** Returns the caller as it runs an action on one queue, with the permission `queues` if its role lists that queue. */
export function callerAtQueue(caller: Caller, code: unknown): Caller {
  const { principal } = caller;
  const role = typeof code === 'number' ? principal?.role.forListedQueue(code) : undefined;
  return role === undefined ? caller : { ...caller, principal: { ...principal!, role } };
}

/**
 * Checks that the caller of an admin operation has a permission. A caller with a session counts as authenticated. If no
 * tokens are configured, local HTTP callers need no token.
 * @param right Undefined if the caller must only be authenticated.
 * @throws TrunklineError UNAUTHENTICATED if a token is required, FORBIDDEN if the caller's role lacks the permission.
 */
export function authorize(caller: Caller, right: Right | undefined, tokens: readonly string[]): void {
  const { via, authenticated, local, principal } = caller;
  if (principal?.localOnly === true && !local) {
    throw new TrunklineError('UNAUTHENTICATED', 'this user may log in only from the local machine, without a proxy');
  }
  if (principal !== undefined && right !== undefined && !principal.role.may(right)) {
    const isListed = right === 'queues' && principal.role.listedQueues.length > 0;
    throw principal.role.refusal(isListed ? ONLY_LISTED : `does not have the permission "${right}"`);
  }
  if (via === 'session' || authenticated || (local && tokens.length === 0)) return;
  throw new TrunklineError(
    'UNAUTHENTICATED',
    tokens.length === 0
      ? 'remote and proxied requests require authentication: set "access" or "tokens" in the configuration and send a token'
      : 'a token is required: send the header Authorization: Bearer TOKEN',
  );
}

/**
 * Refuses an action that can show, delete or move any message of a queue, if the role may see only some messages.
 * @throws TrunklineError FORBIDDEN
 */
export function checkUnfiltered(role: AccessRole, right: Right = 'queues'): void {
  if (role.filterWith(right) === '') return;
  throw role.refusal('has a filter, and this action would affect messages that the filter excludes');
}

/** Returns the caller's authenticated name, or else its display name, and its role. */
export function actorOf({ name, principal }: Caller): Actor {
  return { name: principal?.name || name, role: principal?.role ?? FULL_ROLE };
}

/** Returns the actor for an admin view or action that needs the given permission. */
export function operatorOf(caller: Caller, right: Right): Actor {
  const { name, role } = actorOf(caller);
  return { name, role: role.asOperator(right) };
}

/** Identifies the caller in the audit log. */
export function auditSubjectOf(caller: Caller): AuditSubject {
  const { name, role } = actorOf(caller);
  return { session: caller.session ?? 0, name, role: role.name, address: caller.address ?? '' };
}

/** Whether the caller is authenticated and has the given permission. */
export function may(caller: Caller, right: Right, tokens: readonly string[]): boolean {
  try {
    authorize(caller, right, tokens);
    return true;
  } catch {
    return false;
  }
}
