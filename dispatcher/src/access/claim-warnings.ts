import type { Clock, Log } from '@trunkline/proto/internal';
import type { MistypedClaim } from '../filters/index.js';
import type { Principal } from './access.js';
import type { StreamRequest } from './role-expressions.js';
import { Throttle } from './throttle.js';

/** Minimum interval between two equal warnings about a claim of a role, in ms. */
const INTERVAL = 60_000;

/**
 * Warns of claims with which a role's expression cannot work, because the client sees only a refusal or an empty
 * stream. Converting a claim would be a guess: as a list of one, "a b" in `!(key in claims.blocked)` would block neither.
 */
export class ClaimWarnings {
  private readonly throttle: Throttle;

  constructor(
    clock: Clock,
    private readonly log: Log,
  ) {
    this.throttle = new Throttle(clock, INTERVAL);
  }

  /** An allowed request is checked too, because `!=` is true for values of different types. */
  check({ name, role, by }: Principal, request?: StreamRequest): void {
    if (by === 'nothing') return;
    for (const found of role.findMistypedClaims(request)) {
      if (!this.throttle.allows(JSON.stringify([found.role, found.claim, found.expected]))) continue;
      // Where two types differ, the claim is often the user's ID, whose value must stay out of the log.
      const isNamed = found.type === 'missing' || found.expected === 'list';
      this.log.warn({ ...(isNamed && { user: name }), ...found }, messageOf(found));
    }
  }

  /** @param claim The value of `access.jwt.user`. */
  checkUser({ name, by }: Principal, claim: string | undefined): void {
    if (claim === undefined || by !== 'signature' || name !== '' || !this.throttle.allows()) return;
    this.log.warn({ claim }, 'a token names no user: issue the claim of "access.jwt.user" as a string or an integer');
  }
}

function messageOf({ claim, type, expected }: MistypedClaim): string {
  if (type === 'missing')
    return 'a claim that the role reads is missing: issue the claim, correct its name in the role, or test it with has() if it is optional';
  if (expected === 'list')
    return 'a claim is not a list, so the expression of the role does not match: issue the claim as a list';
  const problem = `a claim has another type than the role compares it with: issue it with the type ${expected}`;
  if (![type, expected].every((name) => name === 'string' || name === 'number'))
    return `${problem}, or change the role`;
  const convert = expected === 'string' ? 'string' : 'int';
  const example = claim.includes('[]') ? `claims.NAME.map(each, ${convert}(each))` : `${convert}(claims.NAME)`;
  return `${problem}, or convert it in the role, as in ${example}`;
}
