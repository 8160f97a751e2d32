import type { KeyObject } from 'node:crypto';
import { claimAt } from '@trunkline/proto/internal';
import {
  base64url,
  compactVerify,
  decodeJwt,
  decodeProtectedHeader,
  errors,
  type JWSHeaderParameters,
  type JWTPayload,
} from 'jose';
import { parseJsonBody } from '../../filters/json-body.js';
import { PUBLIC_KEY_ALGORITHMS } from '../../options/tables/access.js';
import { type Claims, type JwtDefinition, MAX_JWT_NAME } from '../access.js';
import { AuthenticationError, quoted } from '../authentication-error.js';
import type { PublicKey } from './public-keys.js';

/** Default for the allowed clock skew between the token issuer and the dispatcher, in milliseconds. */
const CLOCK_TOLERANCE = 5000;
/** The curve that each ECDSA algorithm uses, by its OpenSSL name. */
const CURVES: Readonly<Record<string, string>> = { ES256: 'prime256v1', ES384: 'secp384r1', ES512: 'secp521r1' };

/** No trusted key verifies the token. A newer key set might. */
export class UnknownKeyError extends AuthenticationError {}

/** The trusted key that has the token's key ID does not verify it. */
export class WrongSignatureError extends UnknownKeyError {}

/**
 * Verifies the signature and the claims of a JWT.
 * @throws AuthenticationError
 */
export async function verifyJwt(token: string, keys: readonly PublicKey[], definition: JwtDefinition): Promise<Claims> {
  const { header, payload } = decode(token);
  checkAlgorithm(header, definition);
  if (header.alg === 'HS256') await checkMac(token, definition);
  else await checkSignature(token, header, keys);
  checkRecipient(payload, definition);
  const expires = checkValidity(payload, definition);
  const readAll = claimsReader(token);
  const name = userOf(payload, definition, readAll).slice(0, MAX_JWT_NAME);
  return { name, role: rolesOf(payload, definition), expires, readAll };
}

/** Returns an empty name for a number that may have been rounded, because two users could share it. */
function userOf({ sub }: JWTPayload, { user }: JwtDefinition, readAll: () => unknown): string {
  if (user === undefined) return typeof sub === 'string' ? sub : '';
  const value = claimAt(readAll(), user);
  return typeof value === 'string' || typeof value === 'bigint' || Number.isSafeInteger(value) ? String(value) : '';
}

/** Parses the claims again when they are needed, because `JSON.parse` would round two 64-bit IDs to the same number. */
function claimsReader(token: string): () => unknown {
  return () => parseJsonBody(base64url.decode(token.split('.')[1]!));
}

function decode(token: string): { header: JWSHeaderParameters; payload: JWTPayload } {
  try {
    const header = decodeProtectedHeader(token);
    // With `b64: false`, the signature would cover something other than the decoded claims.
    if (header.b64 !== false) return { header, payload: decodeJwt(token) };
  } catch {
    // The error is thrown below. The library's message is not used, so that the log never quotes a part of the token.
  }
  throw new AuthenticationError('the token is not a well-formed JWT');
}

function checkAlgorithm({ alg }: JWSHeaderParameters, { algorithms, keys, provider }: JwtDefinition): void {
  if (algorithms.includes(alg ?? '')) return;
  const rejected = (problem: string) => new AuthenticationError(`the token's algorithm ${quoted(alg)} ${problem}`);
  if (alg === 'HS256') throw rejected('requires "access.jwt.secret"');
  if (!PUBLIC_KEY_ALGORITHMS.includes(alg ?? '')) throw rejected('is not supported');
  if (keys === '' && provider === undefined) throw rejected('requires "access.jwt.jwksUrl" or "access.jwt.keysFile"');
  throw rejected('is not in "access.jwt.algorithms"');
}

/** Tries only the secrets, because anyone could sign a token if a public key served as one. */
async function checkMac(token: string, { secret = [] }: JwtDefinition): Promise<void> {
  let detail = '';
  for (const text of secret) {
    try {
      await compactVerify(token, new Uint8Array(Buffer.from(text)));
      return;
    } catch (error) {
      detail ||= detailOf(error);
    }
  }
  throw new AuthenticationError(`the token's signature does not match "access.jwt.secret"${detail}`);
}

const detailOf = (error: unknown): string =>
  error instanceof errors.JWSSignatureVerificationFailed ? '' : `: ${quoted((error as Error).message)}`;

async function checkSignature(token: string, header: JWSHeaderParameters, keys: readonly PublicKey[]): Promise<void> {
  const wanted = header.kid === undefined ? header.alg : `${header.alg} and the key ID ${quoted(header.kid)}`;
  const found = candidates(keys, header);
  if (found.length === 0) throw new UnknownKeyError(`there is no signing key for ${wanted}`);
  let detail = '';
  for (const { key } of found) {
    try {
      await compactVerify(token, key);
      return;
    } catch (error) {
      detail ||= detailOf(error);
    }
  }
  const Rejection = header.kid !== undefined && found[0]!.id === header.kid ? WrongSignatureError : UnknownKeyError;
  throw new Rejection(`the token's signature does not match the signing key for ${wanted}${detail}`);
}

/**
 * Selects the keys that may have signed a token: the keys that match its `kid`, or else the keys without an ID. A token
 * without a `kid` may match any key.
 */
function candidates(keys: readonly PublicKey[], { kid, alg = '' }: JWSHeaderParameters): readonly PublicKey[] {
  const named = keys.filter(({ id }) => id !== undefined && id === kid);
  const found = named.length > 0 ? named : keys.filter(({ id }) => id === undefined || kid === undefined);
  return found.filter(({ algorithm = alg, key }) => algorithm === alg && fits(key, alg));
}

function fits({ asymmetricKeyType: type, asymmetricKeyDetails: details }: KeyObject, algorithm: string): boolean {
  if (algorithm.startsWith('Ed')) return type === 'ed25519';
  return algorithm.startsWith('ES') ? details?.namedCurve === CURVES[algorithm] : type === 'rsa';
}

function checkRecipient({ iss, aud }: JWTPayload, { issuer, audience }: JwtDefinition): void {
  if (issuer !== undefined && iss !== issuer) {
    throw new AuthenticationError(`the token's "iss" is ${quoted(iss)}, but "access.jwt.issuer" is ${quoted(issuer)}`);
  }
  // A recipient that does not find itself in a token's "aud" must reject the token (RFC 7519, section 4.1.3).
  if (audience === undefined ? aud === undefined : [aud].flat().includes(audience)) return;
  const remedy = 'set "access.jwt.audience" to the audience that the identity provider uses for this dispatcher';
  const configured = audience === undefined ? 'not set' : quoted(audience);
  throw new AuthenticationError(
    `the token's "aud" is ${quoted(aud)}, but "access.jwt.audience" is ${configured}; ${remedy}`,
    {
      message: `the token is not for this dispatcher's audience; request a token for that audience, or ${remedy}`,
    },
  );
}

/** Returns the time from which the token is rejected, in milliseconds since the Unix epoch. */
function checkValidity(payload: JWTPayload, definition: JwtDefinition): number | undefined {
  const { clockTolerance = CLOCK_TOLERANCE } = definition;
  const [start, end] = [timeOf(payload, 'nbf'), timeOf(payload, 'exp')];
  const now = Date.now();
  const seconds = (ms: number) => Math.ceil(ms / 1000);
  const advice = 'if the clocks differ, synchronize them or raise "access.jwt.clockTolerance"';
  if (start !== undefined && start > now + clockTolerance) {
    throw new AuthenticationError(`the token is not valid for another ${seconds(start - now)} s; ${advice}`);
  }
  checkLifetime(payload, end, definition);
  if (end === undefined) return undefined;
  if (now < end + clockTolerance) return end + clockTolerance;
  throw new AuthenticationError(`the token expired ${seconds(now - end)} s ago; ${advice}`, {
    message: 'the token has expired',
  });
}

function checkLifetime(payload: JWTPayload, end: number | undefined, definition: JwtDefinition): void {
  const { maxLifetime, clockTolerance = CLOCK_TOLERANCE } = definition;
  if (maxLifetime === undefined) return;
  const limit = `"access.jwt.maxLifetime" is ${maxLifetime / 1000} s`;
  if (end === undefined)
    throw new AuthenticationError(
      'the token has no "exp" claim; issue it with one, or set "access.jwt.maxLifetime": "none"',
    );
  const [now, issued = end] = [Date.now(), timeOf(payload, 'iat')];
  const lifetime = end - Math.min(now, issued);
  if (lifetime <= maxLifetime + clockTolerance) return;
  if (issued < end && end - issued <= maxLifetime + clockTolerance) {
    const advice = 'synchronize the clocks, or raise "access.jwt.clockTolerance"';
    throw new AuthenticationError(
      `the token's "iat" is ${Math.round((issued - now) / 1000)} s in the future, and ${limit}; ${advice}`,
    );
  }
  const advice = 'issue tokens that expire sooner, with "exp" and "iat" in seconds, or set a higher limit or "none"';
  throw new AuthenticationError(`the token's lifetime is ${Math.round(lifetime / 1000)} s, but ${limit}; ${advice}`);
}

function timeOf(payload: JWTPayload, claim: 'nbf' | 'exp' | 'iat'): number | undefined {
  const value: unknown = payload[claim];
  if (value === undefined) return undefined;
  if (typeof value === 'number') return value * 1000;
  throw new AuthenticationError(`the token's "${claim}" claim is not a number`);
}

function rolesOf(payload: JWTPayload, { role: path, defaultRole }: JwtDefinition): string[] {
  const value = claimAt(payload, path);
  // OAuth 2.0 writes scopes as one string, separated by spaces.
  if (typeof value === 'string') return path === 'scope' || path === 'scp' ? value.split(' ') : [value];
  if (Array.isArray(value)) return value.filter((name) => typeof name === 'string');
  if (defaultRole !== undefined) return [];
  const problem =
    value === undefined ? `has only the claims ${quoted(Object.keys(payload))}` : 'has no string or list there';
  throw new AuthenticationError(`"access.jwt.role" names the claim ${quoted(path)}, but the token ${problem}`);
}
