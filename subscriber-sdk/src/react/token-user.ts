// Reads the user from a token. Only the dispatcher verifies tokens.
import { claimAt } from '@trunkline/proto/internal';

/** The claims that differ between two tokens with otherwise equal contents. */
const PER_TOKEN_CLAIMS = /"(?:exp|iat|nbf|jti)"\s*:\s*(?:"[^"]*"|[\d.]+)/g;
const JWT = /^[\w-]+\.([\w-]+)\.[\w-]+$/;
const STRING_OR_NUMBER = /"(?:[^"\\]|\\.)*"|(-?\d[\d.eE+-]*)/g;

/** Ranks how much a text looks like a token: a JWT, then a single word, then prose or markup. */
export const rankOf = (token: string): number => (JWT.test(token) ? 2 : /[\s<{]/.test(token) ? 0 : 1);

/** Neighbouring 64-bit IDs would be equal as numbers. */
const quoteNumbers = (json: string) => json.replace(STRING_OR_NUMBER, (text, number) => (number ? `"${text}"` : text));

/** @throws if the token is a malformed JWT. */
function claimsText(token: string): string {
  const [, payload = ''] = JWT.exec(token) ?? [];
  const bytes = atob(payload.replaceAll('-', '+').replaceAll('_', '/'));
  return new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
}

function readJwt(token: string, userClaim: string | undefined): { user: string; isNamed: boolean } | undefined {
  try {
    const text = claimsText(token);
    const claims: Record<string, unknown> = JSON.parse(userClaim === undefined ? text : quoteNumbers(text));
    const name = claimAt(claims, userClaim ?? 'sub');
    const isNamed = typeof name === 'string' && name !== '';
    return {
      user: isNamed ? JSON.stringify([claims.iss, name]) : text.replaceAll(PER_TOKEN_CLAIMS, ''),
      isNamed,
    };
  } catch {
    return undefined;
  }
}

/** Returns a text that is equal for the tokens of one user. Any token other than a JWT is a user of its own. */
export const userOf = (token: string, userClaim?: string): string => readJwt(token, userClaim)?.user ?? token;

export const isUnnamedJwt = (token: string, userClaim?: string): boolean =>
  readJwt(token, userClaim)?.isNamed === false;

/** Whether `next` has the name at every path at which `known` has it. */
function keepsName(known: unknown, next: unknown, name: string): boolean {
  if (typeof known !== 'object' || known === null) return known !== name || next === name;
  return Object.entries(known).every(([key, value]) => keepsName(value, Object(next)[key], name));
}

/**
 * Whether the dispatcher may see another user in a token than the one that it has reported for `known`. The page does not
 * know `access.jwt.user`, but that claim is one of those that contain the reported name (PROTOCOL.md §52).
 */
export function mayBeOtherUser(token: string, known: { readonly token: string; readonly user: string }): boolean {
  if (token === known.token) return false;
  try {
    const lastingOf = (jwt: string) => claimsText(jwt).replaceAll(PER_TOKEN_CLAIMS, '');
    if (known.user.startsWith('claims-')) return lastingOf(token) !== lastingOf(known.token);
    if (!known.user.startsWith('jwt:')) return false;
    const claimsOf = (jwt: string): unknown => JSON.parse(quoteNumbers(claimsText(jwt)));
    return !keepsName(claimsOf(known.token), claimsOf(token), known.user.slice('jwt:'.length));
  } catch {
    return true;
  }
}
