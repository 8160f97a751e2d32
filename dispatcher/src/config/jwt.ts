import type { JwtDefinition } from '../access/access.js';
import { readPublicKeys } from '../access/credentials/public-keys.js';
import type { Dictionary } from '../options/json.js';
import { type AccessValues, PUBLIC_KEY_ALGORITHMS } from '../options/tables/access.js';
import { isLoopback } from './address-rules.js';
import type { JsonDocument } from './document.js';
import type { ReferencedFiles } from './referenced-files.js';

/** An HS256 key must be at least as long as the hash (RFC 7518, section 3.2). */
const MIN_SECRET_BYTES = 32;

const at = (key: string) => ['access', 'jwt', key];

/** Validates `access.jwt` beyond its schema. */
export function checkJwt(document: JsonDocument, jwt: Dictionary, files: ReferencedFiles): void {
  const { keysFile, jwksUrl, issuer, secret, algorithms } = jwt;
  checkSecrets(document, jwt);
  if (secret !== undefined && keysFile === undefined && jwksUrl === undefined) {
    const remedy = 'add "jwksUrl", or set "algorithms" to ["HS256"]';
    if (Array.isArray(algorithms) && algorithms.some((name) => name !== 'HS256')) {
      document.report(at('algorithms'), `"secret" verifies only HS256; ${remedy}`);
    } else if (issuer !== undefined && algorithms === undefined) {
      document.warn(at('issuer'), `with "secret", the issuer's public keys are not discovered; ${remedy}`);
    }
    return;
  }
  if (jwt.audience === undefined) {
    document.warn(['access', 'jwt'], '"audience" is not set, so every token that has an "aud" claim is rejected');
  }
  if (keysFile === undefined) {
    if (jwksUrl !== undefined) checkUrl(document, 'jwksUrl', jwksUrl);
    else if (issuer !== undefined) checkUrl(document, 'issuer', issuer);
    else
      document.report(
        ['access', 'jwt'],
        'set "issuer" for OpenID Connect discovery, or "jwksUrl", "keysFile" or "secret"',
      );
    return;
  }
  for (const key of ['jwksUrl', 'jwksRefresh', 'jwksCooldown']) {
    if (jwt[key] !== undefined) document.report(at(key), 'cannot be combined with "keysFile"');
  }
  files.check(at('keysFile'), keysFile, readPublicKeys);
}

function checkSecrets(document: JsonDocument, { secret, algorithms }: Dictionary): void {
  if (Array.isArray(algorithms) && algorithms.includes('HS256') !== (secret !== undefined)) {
    document.report(at('algorithms'), secret === undefined ? 'HS256 requires "secret"' : '"secret" requires HS256');
  }
  const remedy = 'generate a secret with "openssl rand -hex 32"';
  for (const [index, text] of [secret].flat().entries()) {
    if (typeof text !== 'string' || text === '') continue;
    const path = Array.isArray(secret) ? [...at('secret'), index] : at('secret');
    if (Buffer.byteLength(text) < MIN_SECRET_BYTES) {
      document.report(path, `must be at least ${MIN_SECRET_BYTES} bytes long; ${remedy}`);
    } else if (isPublicKey(text)) {
      document.report(path, `is a public key, with which anyone could sign tokens; use "keysFile", or ${remedy}`);
    }
  }
}

function isPublicKey(text: string): boolean {
  try {
    return readPublicKeys(text).length > 0;
  } catch {
    return false;
  }
}

function checkUrl(document: JsonDocument, key: 'jwksUrl' | 'issuer', value: unknown): void {
  if (typeof value !== 'string' || value === '') return;
  const url = URL.canParse(value) ? new URL(value) : undefined;
  if (url?.protocol !== 'https:' && url?.protocol !== 'http:') {
    const otherwise = key === 'issuer' ? ' for OpenID Connect discovery; otherwise add "jwksUrl" or "keysFile"' : '';
    document.report(at(key), `must be an https URL${otherwise}`);
  } else if (url.username !== '' || url.password !== '') {
    document.report(at(key), 'the URL must not contain a user name or password');
  } else if (url.protocol === 'http:' && !isLoopback(url.hostname.replace(/^\[|\]$/g, ''))) {
    document.warn(at(key), 'the signing keys are fetched without TLS, so anyone on the network path can forge tokens');
  }
}

export function buildJwt(values: NonNullable<AccessValues['jwt']>): JwtDefinition {
  const { algorithms: listed, secret, ...others } = values;
  const { keys, jwksUrl, jwksRefresh: refresh, jwksCooldown: cooldown, clockTolerance, ...claims } = others;
  const hasPublicKeys = secret === undefined || keys !== undefined || jwksUrl !== undefined;
  const algorithms = listed ?? [...(hasPublicKeys ? PUBLIC_KEY_ALGORITHMS : []), ...(secret ? ['HS256'] : [])];
  const requireExpiry = claims.requireExpiry ?? keys === undefined;
  const jwt = { algorithms, keys: keys ?? '', ...claims, requireExpiry, clockTolerance, ...(secret && { secret }) };
  if (keys !== undefined || !hasPublicKeys) return jwt;
  return { ...jwt, provider: { url: jwksUrl ?? claims.issuer!, discovery: jwksUrl === undefined, refresh, cooldown } };
}
