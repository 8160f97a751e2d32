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

function readJwt(token: string, userClaim: string | undefined): { user: string; isNamed: boolean } | undefined {
  try {
    const [, payload = ''] = JWT.exec(token) ?? [];
    const text = atob(payload.replaceAll('-', '+').replaceAll('_', '/'));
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
