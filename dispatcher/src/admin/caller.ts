import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { Right } from '../access/role.js';

/** Who asks, as the door that it came through knows it. */
export interface Caller {
  readonly door: 'session' | 'http';
  /** For people and for the log: the name of the session, or the address it comes from. */
  readonly name: string;
  /** Whether it showed one of the tokens of the configuration. */
  readonly authenticated: boolean;
  /**
   * Whether it is a process of this machine that speaks for itself. A proxy of this machine speaks for somebody else, who
   * may be anywhere.
   */
  readonly local: boolean;
  /** Who it is, once it has shown that. */
  readonly principal?: Principal;
  /** The session's id. */
  readonly session?: number;
  readonly address?: string;
}

/**
 * Whether a caller may do that: the one place where every door asks. Sessions were asked for a token when they began. Without
 * `tokens` in the configuration, whoever is on this machine may do everything, over HTTP as over the other doors.
 * @throws TrunklineError UNAUTHENTICATED: a token is needed; FORBIDDEN: another one is needed
 */
export function authorize(caller: Caller, right: Right, tokens: readonly string[]): void {
  const { door, authenticated, local, principal } = caller;
  if (principal !== undefined && !principal.role.may(right)) {
    throw new TrunklineError('FORBIDDEN', `the role "${principal.role.name}" has not the right "${right}"`);
  }
  if (door === 'session' || authenticated || (local && tokens.length === 0)) return;
  throw new TrunklineError(
    'UNAUTHENTICATED',
    tokens.length === 0
      ? 'only processes of this machine may ask here, and no proxies: set "access" or "tokens" in the configuration, and show one'
      : 'a token is needed: Authorization: Bearer TOKEN',
  );
}

/** Whether `demand` lets the caller do that. */
export function may(caller: Caller, right: Right, tokens: readonly string[]): boolean {
  try {
    authorize(caller, right, tokens);
    return true;
  } catch {
    return false;
  }
}
