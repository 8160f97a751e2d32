import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { Right } from '../access/role.js';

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

/**
 * Checks that the caller of an admin operation has a permission. A caller with a session counts as authenticated. If no
 * tokens are configured, local HTTP callers need no token.
 * @throws TrunklineError UNAUTHENTICATED if a token is required, FORBIDDEN if the caller's role lacks the permission.
 */
export function authorize(caller: Caller, right: Right, tokens: readonly string[]): void {
  const { via, authenticated, local, principal } = caller;
  if (principal !== undefined && !principal.role.may(right)) {
    throw new TrunklineError('FORBIDDEN', `the role "${principal.role.name}" does not have the permission "${right}"`);
  }
  if (via === 'session' || authenticated || (local && tokens.length === 0)) return;
  throw new TrunklineError(
    'UNAUTHENTICATED',
    tokens.length === 0
      ? 'remote and proxied requests require authentication: set "access" or "tokens" in the configuration and send a token'
      : 'a token is required: send the header Authorization: Bearer TOKEN',
  );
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
