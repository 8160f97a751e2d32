import { createHmac } from 'node:crypto';

export const SECRET = 'a-secret-that-has-thirty-two-byt';

/** Signs a JWT with HMAC-SHA256, whichever algorithm its header names. By default, it expires in the far future. */
export function signWithSecret(claims: object, secret = SECRET, alg = 'HS256'): string {
  const parts = [{ alg }, { exp: 2 ** 32, ...claims }];
  const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return `${text}.${createHmac('sha256', secret).update(text).digest('base64url')}`;
}
