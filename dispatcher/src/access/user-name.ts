import { isWellFormed, TrunklineError } from '@trunkline/proto/internal';
import { isUnchecked, MAX_JWT_NAME, type Principal } from './access.js';

/** Keeps the names of different kinds of credentials apart. The name of a JWT has no prefix. */
const PREFIXES = { hash: 'token:', password: 'user:', key: 'key:', certificate: 'certificate:' } as const;
const RESERVED = Object.values(PREFIXES);

const refusal = (problem: string): TrunklineError =>
  new TrunklineError('FORBIDDEN', `the service is per user, but ${problem}`);

/**
 * Returns the value of the param `user` for a client of a per-user service.
 * @throws TrunklineError FORBIDDEN if the client has no name that is its own.
 */
export function userOf({ by, name }: Principal): string {
  if (by === 'signature') checkJwtName(name);
  else if (by === 'nothing' || by === 'text' || name === '')
    throw refusal('the client has no name: log in with a JWT, or with an entry of "access.tokens" or "access.keys"');
  if (!isWellFormed(name)) throw refusal("the client's name is not valid Unicode");
  return by === 'signature' ? name : PREFIXES[by] + name;
}

/**
 * Returns the user ID that is reported to a client, and that owns its command keys. It stays the same when its token is
 * rotated (PROTOCOL.md §52).
 */
export function reportedUser(principal: Principal): string {
  const { by, name, claimsHash } = principal;
  if (by === 'nothing') return isUnchecked(principal) ? '' : 'anonymous';
  if (by === 'text') return 'shared';
  if (by !== 'signature') return PREFIXES[by] + name.toWellFormed();
  return claimsHash === undefined ? `jwt:${name}` : `claims-${claimsHash}`;
}

function checkJwtName(name: string): void {
  if (name === '') throw refusal('the JWT names no user: it needs "sub", or the claim in "access.jwt.user"');
  // A longer name has been cut to this length, so two users could share it.
  if (name.length >= MAX_JWT_NAME) throw refusal(`the name in the JWT has more than ${MAX_JWT_NAME - 1} characters`);
  const prefix = RESERVED.find((each) => name.startsWith(each));
  if (prefix !== undefined)
    throw refusal(
      `the name in the JWT starts with the reserved prefix "${prefix}": set "access.jwt.user" to another claim`,
    );
}
