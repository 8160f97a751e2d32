// The signed JWT with which a source proves its identity to a token endpoint (RFC 7523).
import { createPrivateKey, type KeyObject, randomUUID } from 'node:crypto';
import { JWT_GRANT, type OAuthDefinition, signingKeyOf } from '../../kinds/oauth.js';
import { SourceError } from '../source.js';

/** Lifetime of an assertion, in seconds. It is used at once, and some servers reject a longer one. */
const LIFETIME = 180;
const CLIENT_ASSERTION = 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer';
const BY_CURVE: Readonly<Record<string, string>> = { prime256v1: 'ES256', secp384r1: 'ES384', secp521r1: 'ES512' };

const algorithmOf = ({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): string =>
  asymmetricKeyType === 'ed25519' ? 'EdDSA' : (BY_CURVE[asymmetricKeyDetails?.namedCurve ?? ''] ?? 'RS256');

/** Whether a grant has no `sub`. RFC 7523 requires it, but Google reads it as the user to impersonate, so it has no default. */
export const lacksSubject = ({ form, jwt }: OAuthDefinition): boolean =>
  jwt !== undefined && (form.grant_type ?? JWT_GRANT) === JWT_GRANT && jwt.claims?.sub === undefined;

/**
 * Returns the fields that a new assertion adds to a token request. The assertion is the grant, unless the form names
 * another grant, for which it authenticates the client.
 * @throws SourceError
 */
export async function assertionFields({ url, form, jwt }: OAuthDefinition): Promise<Record<string, string>> {
  if (jwt === undefined) return {};
  const { SignJWT } = await import('jose');
  const isGrant = (form.grant_type ?? JWT_GRANT) === JWT_GRANT;
  const { pem = '', issuer = form.client_id, id } = signingKeyOf(jwt.key) ?? {};
  const kid = jwt.keyId ?? id;
  const iat = Math.floor(Date.now() / 1000);
  const claims = { iss: issuer, ...(!isGrant && { sub: issuer }), aud: url, ...jwt.claims };
  try {
    const key = createPrivateKey(pem);
    const assertion = await new SignJWT({ ...(claims as object), iat, exp: iat + LIFETIME, jti: randomUUID() })
      .setProtectedHeader({ alg: jwt.algorithm ?? algorithmOf(key), typ: 'JWT', ...(kid !== undefined && { kid }) })
      .sign(key);
    return isGrant
      ? { grant_type: JWT_GRANT, assertion }
      : { client_assertion_type: CLIENT_ASSERTION, client_assertion: assertion };
  } catch {
    throw new SourceError(`"oauth.jwt.key" is not a private key for ${jwt.algorithm ?? 'signing a JWT'}`);
  }
}
