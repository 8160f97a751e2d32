import { createHmac } from 'node:crypto';

/** An `exp` that outlasts every test. */
export const NEXT_MONTH = Math.floor(Date.now() / 1000) + 30 * 86_400;

export const SECRET = 'a-secret-that-has-thirty-two-byt';

/** Signs a JWT with HMAC-SHA256, whichever algorithm its header names. By default, it expires next month. */
export function signWithSecret(claims: object, secret = SECRET, alg = 'HS256'): string {
  const parts = [{ alg }, { exp: NEXT_MONTH, ...claims }];
  const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${text}.${createHmac('sha256', secret).update(text).digest('base64url')}`;
}
