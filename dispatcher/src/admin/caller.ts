import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { AuditSubject } from '../access/audit.js';
import { type AccessRole, type Actor, FULL_ROLE, type Right } from '../access/role.js';

/** The reasons for which a caller has no admin rights. */
const BARS = {
  noAdminToken:
    'admin requests over HTTP and WebSocket need the admin token, which is in the console link that the dispatcher printed and in its file admin-token: send it as the token, or as the password of "guest"',
  proxied:
    'remote and proxied requests require authentication: set "access" or "tokens" in the configuration and send a token',
  anonymous: 'a token is required: send the header Authorization: Bearer TOKEN',
  localOnly: 'a user with "localOnly" can log in only over AMQP: use another user, or a token',
  dialed: 'a provider to which the dispatcher has connected has no admin rights',
} as const;
export type Bar = keyof typeof BARS;

/** The client that sent an admin request, as identified by the listener that received the request. */
export interface Caller {
  readonly via: 'session' | 'http';
  /** Display name for logs: the session name or the remote address. */
  readonly name: string;
  /** Set if the caller has no admin rights, whatever its role allows. */
  readonly barred?: Bar | undefined;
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
 * Checks that the caller of an admin operation has a permission.
 * @param right Undefined if the caller needs no particular permission.
 * @throws TrunklineError UNAUTHENTICATED if an HTTP caller needs other credentials, and otherwise FORBIDDEN.
 */
export function authorize(caller: Caller, right: Right | undefined): void {
  const { via, barred, principal } = caller;
  if (barred !== undefined) throw new TrunklineError(via === 'http' ? 'UNAUTHENTICATED' : 'FORBIDDEN', BARS[barred]);
  if (principal !== undefined && right !== undefined && !principal.role.may(right)) {
    const isListed = right === 'queues' && principal.role.listedQueues.length > 0;
    throw principal.role.refusal(isListed ? ONLY_LISTED : `does not have the permission "${right}"`);
  }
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

/** Whether the caller has the given permission. */
export function may(caller: Caller, right: Right): boolean {
  try {
    authorize(caller, right);
    return true;
  } catch {
    return false;
  }
}
